//! The indexes of an array, such as `1-100,200-300:10`.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::MAX_TASKS;

const MAX_RANGES: usize = 1000;
/// Larger integers lose digits in JavaScript.
const MAX_INDEX: u64 = (1 << 53) - 1;

/// Ranges in any order, separated by commas. Each is `N`, `FIRST-LAST` or `FIRST-LAST:STEP`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Indexes {
    ranges: Vec<Range>,
    /// The `N` of a final `%N`, until it has become the job's `max_running`.
    pub(crate) limit: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Range {
    first: u64,
    step: u64,
    count: u32,
    /// The position of `first`.
    position: u32,
}

impl Range {
    fn last(&self) -> u64 {
        self.first + self.step * u64::from(self.count - 1)
    }
}

impl Indexes {
    pub(super) fn len(&self) -> u32 {
        self.ranges.last().map_or(0, |range| range.position + range.count)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u64> {
        (0..self.len()).map(|position| self.at(position))
    }

    pub(super) fn at(&self, position: u32) -> u64 {
        let range = &self.ranges[self.ranges.partition_point(|range| range.position <= position) - 1];
        range.first + range.step * u64::from(position - range.position)
    }

    pub(crate) fn position_of(&self, index: u64) -> Option<u32> {
        let range = &self.ranges[self.ranges.partition_point(|range| range.first <= index).checked_sub(1)?];
        let distance = index - range.first;
        (index <= range.last() && distance.is_multiple_of(range.step))
            .then(|| range.position + (distance / range.step) as u32)
    }
}

impl FromStr for Indexes {
    type Err = String;

    fn from_str(text: &str) -> Result<Indexes, String> {
        let (text, limit) = match text.split_once('%') {
            Some((text, limit)) => {
                (text, Some(limit.trim().parse().map_err(|_| "expected a number of tasks after %, as in 1-100%10")?))
            }
            None => (text, None),
        };
        let mut indexes = Indexes { ranges: Vec::new(), limit };
        let mut parts = Vec::from_iter(text.split(',').map(str::trim).take(MAX_RANGES + 1));
        parts.sort_by_key(|part| part.split(['-', ':']).next().and_then(|first| first.trim().parse::<u64>().ok()));
        for part in parts {
            let number = |text: &str| {
                let number = text.trim().parse::<u64>().ok().filter(|number| *number <= MAX_INDEX);
                number
                    .ok_or_else(|| format!("expected N, FIRST-LAST or FIRST-LAST:STEP, such as 1-100, but got {part:.40?}"))
            };
            let (span, step) = part.split_once(':').unwrap_or((part, "1"));
            let (first, last) = span.split_once('-').unwrap_or((span, span));
            let (first, last, step) = (number(first)?, number(last)?, number(step)?);
            if step == 0 {
                return Err(format!("the step of {part} must be at least 1"));
            }
            if last < first || indexes.ranges.last().is_some_and(|previous| first <= previous.last()) {
                return Err(format!("a range must ascend and overlap no other, but {part} does not"));
            }
            let (count, position) = ((last - first) / step + 1, indexes.len());
            if count > u64::from(MAX_TASKS - position) {
                return Err("a job has at most 1,000,000 tasks; split it into several jobs".into());
            }
            if indexes.ranges.len() == MAX_RANGES {
                return Err("an array has at most 1,000 ranges; put the indexes into a file, one on each line".into());
            }
            indexes.ranges.push(Range { first, step: if count == 1 { 1 } else { step }, count: count as u32, position });
        }
        Ok(indexes)
    }
}

impl fmt::Display for Indexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |range: &Range| match (range.count, range.step) {
            (1, _) => range.first.to_string(),
            (_, 1) => format!("{}-{}", range.first, range.last()),
            (_, step) => format!("{}-{}:{step}", range.first, range.last()),
        };
        f.write_str(&self.ranges.iter().map(text).collect::<Vec<_>>().join(","))?;
        self.limit.map_or(Ok(()), |limit| write!(f, "%{limit}"))
    }
}

impl TryFrom<String> for Indexes {
    type Error = String;

    fn try_from(text: String) -> Result<Indexes, String> {
        text.parse()
    }
}

impl From<Indexes> for String {
    fn from(indexes: Indexes) -> String {
        indexes.to_string()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn errors_name_the_cause() {
        for (text, cause) in [
            ("", "expected N"),
            ("-1", "expected N"),
            ("1-5%", "after %"),
            ("5-1", "must ascend"),
            ("1-5,5", "must ascend"),
            ("1-5:0", "at least 1"),
            ("0-1000000", "at most 1,000,000"),
        ] {
            assert!(text.parse::<Indexes>().unwrap_err().contains(cause), "{text}");
        }
    }

    proptest! {
        #[test]
        fn accepted_text_lists_what_it_says(text in "[0-9]{1,2}(-[0-9]{1,3}(:[0-9])?)?(, ?[0-9]{1,4}(-[0-9]{1,4})?){0,2}|[-0-9:, ]{0,8}") {
            let Ok(indexes) = text.parse::<Indexes>() else { return Ok(()) };
            prop_assume!(indexes.len() < 20_000);
            let mut expected = Vec::new();
            for part in text.split(',') {
                let numbers: Vec<u64> = part.split(['-', ':']).map(|number| number.trim().parse().unwrap()).collect();
                let last = if part.contains('-') { numbers[1] } else { numbers[0] };
                let step = if part.contains(':') { numbers[numbers.len() - 1] } else { 1 };
                expected.extend((numbers[0]..=last).step_by(step as usize));
            }
            expected.sort_unstable();
            prop_assert_eq!(&Vec::from_iter((0..indexes.len()).map(|position| indexes.at(position))), &expected);
            for index in 0..200 {
                prop_assert_eq!(indexes.position_of(index), expected.binary_search(&index).ok().map(|position| position as u32));
            }
            let limited = Indexes { limit: Some(7), ..indexes.clone() };
            prop_assert_eq!(limited.to_string().parse(), Ok(limited));
            prop_assert_eq!(indexes.to_string().parse(), Ok(indexes));
        }
    }
}
