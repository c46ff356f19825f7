//! Repeats a request that failed for a reason that may pass.

use std::{
    io,
    time::{Duration, SystemTime},
};

use reqwest::{
    StatusCode,
    blocking::Response,
    header::{HeaderMap, RETRY_AFTER},
};

const ATTEMPTS_MAX: u32 = 4;

/// Doubles with each attempt.
const FIRST_DELAY: Duration = Duration::from_millis(500);

/// The limit on all delays of one request.
const WAIT_MAX: Duration = Duration::from_secs(45);

/// Why an attempt failed. One that is converted from an I/O error is permanent.
#[derive(Debug)]
pub struct Failure {
    error: io::Error,
    /// The least delay before the next attempt, or `None` if the failure is permanent.
    retry_after: Option<Duration>,
}

impl Failure {
    /// An unexpected status from `server`. The message omits the body: the task chooses the host, and must not read other
    /// services through the agent.
    #[expect(clippy::disallowed_methods, reason = "runs in a worker process, which has no node")]
    pub fn status(server: &str, response: &Response) -> Failure {
        Failure {
            error: io::Error::other(format!("{server} replied {}", response.status())),
            retry_after: is_temporary_status(response.status())
                .then(|| retry_after(response.headers(), SystemTime::now()).unwrap_or_default()),
        }
    }

    pub(crate) fn temporary(error: io::Error) -> Failure {
        Failure { error, retry_after: Some(Duration::ZERO) }
    }

    pub(crate) fn is_temporary(&self) -> bool {
        self.retry_after.is_some()
    }

    pub(crate) fn into_error(self) -> io::Error {
        self.error
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure { error, retry_after: None }
    }
}

pub(crate) fn is_temporary_status(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502 | 503 | 504)
}

/// `Retry-After` holds seconds or a date.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?;
    match value.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(value).ok()?.duration_since(now).ok(),
    }
}

/// Calls `attempt` until it succeeds, fails permanently, or has used up its attempts or its time.
///
/// # Errors
/// The last failure.
#[expect(clippy::disallowed_methods, reason = "runs in a worker process, which has no node")]
pub fn retry<T>(attempt: impl FnMut() -> Result<T, Failure>) -> io::Result<T> {
    retry_with(attempt, std::thread::sleep)
}

fn retry_with<T>(mut attempt: impl FnMut() -> Result<T, Failure>, mut sleep: impl FnMut(Duration)) -> io::Result<T> {
    let mut attempts = 0;
    let mut time_left = WAIT_MAX;
    loop {
        let Failure { error, retry_after } = match attempt() {
            Ok(value) => return Ok(value),
            Err(failure) => failure,
        };
        let Some(retry_after) = retry_after else { return Err(error) };
        let delay = retry_after.max(libprocess::backoff::doubled_times(FIRST_DELAY, attempts, WAIT_MAX));
        attempts += 1;
        if retry_after > time_left {
            return Err(io::Error::other(format!("{error}, and asks to wait {} seconds", retry_after.as_secs())));
        }
        if attempts == ATTEMPTS_MAX || delay > time_left {
            return Err(io::Error::other(format!("{error} ({attempts} attempts)")));
        }
        time_left -= delay;
        sleep(delay);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The final error and the delays in milliseconds, if every attempt fails.
    fn schedule(seconds: Option<u64>) -> (String, Vec<u128>) {
        let mut delays = Vec::new();
        let fail =
            || Err::<(), _>(Failure { error: io::Error::other("busy"), retry_after: seconds.map(Duration::from_secs) });
        let error = retry_with(fail, |delay| delays.push(delay.as_millis())).unwrap_err();
        (error.to_string(), delays)
    }

    #[test]
    fn retries_are_bounded() {
        assert_eq!(schedule(None), ("busy".into(), vec![]));
        assert_eq!(schedule(Some(0)), ("busy (4 attempts)".into(), vec![500, 1000, 2000]));
        assert_eq!(schedule(Some(1)), ("busy (4 attempts)".into(), vec![1000, 1000, 2000]));
        assert_eq!(schedule(Some(20)), ("busy, and asks to wait 20 seconds".into(), vec![20_000, 20_000]));
        assert_eq!(schedule(Some(u64::MAX)).1, [0; 0]);
    }

    #[test]
    fn reads_retry_after() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
        for (value, seconds) in [
            ("7", Some(7)),
            ("Thu, 01 Jan 1970 00:01:09 GMT", Some(9)),
            ("Thu, 01 Jan 1970 00:00:09 GMT", None),
            ("soon", None),
        ] {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, value.parse().unwrap())]);
            assert_eq!(retry_after(&headers, now), seconds.map(Duration::from_secs), "{value}");
        }
    }
}
