//! Job IDs and filters, as the commands of Slurm take them.

use std::{rc::Rc, str::FromStr};

use clap::Args;
use libprocess::collections::Collect;
use mesos_client::failure::Failure;

use super::{
    CLUSTER,
    rows::{self, Row},
};
use crate::{
    commands::batch::client::Client,
    model::{
        INDEX_RANGE, Indexes, JobId,
        search::{FoundJob, Search},
    },
};

/// `JOB`, `JOB_INDEX` or `JOB_[INDEXES]`, and perhaps `.STEP`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Id {
    pub(super) job: JobId,
    pub(super) indexes: Option<Indexes>,
    pub(super) step: Option<String>,
}

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("Invalid job id {0:.40}")]
pub(super) struct InvalidId(String);

impl FromStr for Id {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Id, InvalidId> {
        let invalid = || InvalidId(text.to_owned());
        let (id, step) = text.split_once('.').map_or((text, None), |(id, step)| (id, Some(step.to_owned())));
        let (job, indexes) = match id.split_once('_') {
            Some((job, indexes)) => {
                let mut indexes: Indexes = indexes.trim_matches(['[', ']']).parse().map_err(|_| invalid())?;
                indexes.limit = None;
                (job, Some(indexes))
            }
            None => (id, None),
        };
        Ok(Id { job: job.parse().map_err(|_| invalid())?, indexes, step })
    }
}

impl Id {
    /// Reads lists whose items are separated by commas or spaces.
    pub(super) fn parse_lists(lists: &[String]) -> Result<Vec<Id>, Failure> {
        let mut is_in_brackets = false;
        let mut is_separator = |c: char| {
            is_in_brackets = (is_in_brackets || c == '[') && c != ']';
            !is_in_brackets && (c == ',' || c.is_whitespace())
        };
        let text = lists.join(",");
        text.split(&mut is_separator).filter(|id| !id.is_empty()).map(|id| id.parse().map_err(Failure::new)).collect()
    }

    /// The task that has this number as its `$SLURM_JOB_ID`.
    fn as_task(&self) -> Option<Id> {
        let indexes = (self.job % INDEX_RANGE).to_string().parse().ok();
        (self.job >= INDEX_RANGE && self.indexes.is_none()).then_some(Id {
            job: self.job / INDEX_RANGE,
            indexes,
            step: None,
        })
    }
}

/// The options that `squeue`, `sacct` and `scancel` share.
#[derive(Args)]
pub(super) struct Owners {
    /// Only the jobs of these users. Your Unix user stands for you.
    #[arg(short = 'u', long = "user", alias = "users", value_delimiter = ',')]
    pub(super) users: Vec<String>,
    /// Only your own jobs.
    #[arg(long)]
    pub(super) me: bool,
    /// Only the jobs that have named one of these accounts.
    #[arg(short = 'A', long = "account", alias = "accounts", value_delimiter = ',')]
    pub(super) accounts: Vec<String>,
    /// There is only one cluster.
    #[arg(short = 'M', long, value_parser = ["all", CLUSTER])]
    clusters: Option<String>,
}

/// An empty list selects all.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) ids: Vec<Id>,
    pub(super) names: Vec<String>,
    pub(super) users: Vec<String>,
    pub(super) accounts: Vec<String>,
    pub(super) partitions: Vec<String>,
    /// See [`Search::ended_since`].
    pub(super) ended_since: Option<f64>,
    /// The waiting tasks of an array get a row each.
    pub(super) expands_arrays: bool,
}

impl Owners {
    pub(super) fn selection(&self, defaults_to_caller: bool) -> Selection {
        let mut users = self.users.clone();
        if self.me || (users.is_empty() && defaults_to_caller) {
            users.push(own_user());
        }
        Selection { users, accounts: self.accounts.clone(), ..Selection::default() }
    }
}

fn own_user() -> String {
    mesos_driver::current_user().unwrap_or_default()
}

impl Selection {
    pub(super) async fn rows(&self, client: &Client) -> Result<Vec<Row>, Failure> {
        let tasks = Vec::from_iter(self.ids.iter().filter_map(|id| Some((id.job, id.as_task()?))));
        let search = Search {
            jobs: self.ids.iter().chain(tasks.iter().map(|(_, task)| task)).map(|id| id.job).collect_set(),
            names: self.names.iter().cloned().collect_set(),
            submitters: self.users.iter().cloned().collect_set(),
            own_user: Some(own_user()),
            ended_since: self.ended_since,
            ..Search::default()
        };
        let jobs = client.search(search).await?;
        let numbers = jobs.iter().map(|job| job.id).collect_set();
        let tasks = tasks.iter().filter(|(number, _)| !numbers.contains(number)).map(|(_, task)| task);
        let mut ids = Vec::from_iter(self.ids.iter().chain(tasks));
        ids.sort_by_key(|id| id.job);

        let mut found = Vec::new();
        for job in jobs.into_iter().filter(|job| self.allows(job)) {
            let own = &ids[ids.partition_point(|id| id.job < job.id)..ids.partition_point(|id| id.job <= job.id)];
            let has_index = |id: &&Id, index| id.indexes.as_ref().is_none_or(|indexes| indexes.position_of(index).is_some());
            let is_wanted = |index| self.ids.is_empty() || own.iter().any(|id| has_index(id, index));
            found.extend(rows::of_job(Rc::new(job), is_wanted, self.expands_arrays));
        }
        Ok(found)
    }

    fn allows(&self, job: &FoundJob) -> bool {
        let allows =
            |list: &[String], value: Option<&str>| list.is_empty() || list.iter().any(|item| Some(&**item) == value);
        job.partition().split(',').any(|name| allows(&self.partitions, Some(name)))
            && allows(&self.accounts, job.variable("SLURM_JOB_ACCOUNT"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn lists_keep_their_jobs_and_indexes(job in 1..9999u64, index in 0..99u64, separator in "[, ]") {
            let list = [format!("{job}.batch"), format!("{job}_[{index},200-201%2]"), format!("{job}{index:07}")].join(&separator);
            let ids = Id::parse_lists(&[list]).unwrap();
            prop_assert_eq!(&ids[0], &Id { job, indexes: None, step: Some("batch".to_owned()) });
            prop_assert_eq!(Vec::from_iter(ids[1].indexes.as_ref().unwrap().iter()), [index, 200, 201]);
            prop_assert_eq!(ids[2].as_task(), format!("{job}_{index}").parse().ok());
        }

        #[test]
        fn an_id_starts_with_its_job(text in "[-0-9_.,\\[\\]é]{0,8}") {
            if let Ok(id) = text.parse::<Id>() {
                prop_assert_eq!(text.split(['_', '.']).next().unwrap().parse(), Ok(id.job));
            }
        }
    }
}
