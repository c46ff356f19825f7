//! Turns the names and shortened ids that users type into ids.
//!
//! A word that matches nothing is returned as it is. It may be the id of something that is not listed, such as an archived task.

use super::{
    Remote, escaped,
    replies::{Found, Row},
};
use crate::{
    failure::Failure,
    table::{ELLIPSIS, printable},
};

/// The most rows that a master returns for a search.
const MAX_ROWS: usize = 500;
/// The ids that an error lists.
const MAX_SHOWN: usize = 5;

/// Something that users select by id or by name.
pub trait Named {
    fn id(&self) -> String;
    fn has_name(&self, name: &str) -> bool;
}

impl Named for Row {
    fn id(&self) -> String {
        self.id.clone()
    }

    fn has_name(&self, name: &str) -> bool {
        self.name == name
    }
}

impl Remote {
    /// A name counts before the start of an id, and then active tasks before completed ones. Of completed tasks with one name,
    /// the newest is meant.
    async fn task_id(&self, word: &str, framework: Option<&str>) -> Result<String, Failure> {
        if !self.tasks(&[("task_id", word)]).await?.is_empty() {
            return Ok(word.to_owned());
        }
        // A new leader may yet learn of a task with exactly this id.
        self.await_task(word).await?;
        let filter = framework.map(|id| format!("&framework_id={}", escaped(id))).unwrap_or_default();
        let active = self.search("task", word, &format!("{filter}&state=active")).await;
        if active.rows.iter().any(|task| task.name == word)
            && let Some(id) = id_among("task", word, &active)?
        {
            return Ok(id);
        }
        let all = self.search("task", word, &filter).await;
        if let Some(newest) = all.rows.iter().find(|task| task.name == word) {
            return Ok(newest.id.clone());
        }
        if let Some(id) = id_among("task", word, &active)? {
            return Ok(id);
        }
        Ok(id_among("task", word, &all)?.unwrap_or_else(|| word.to_owned()))
    }

    /// Connected frameworks count before the others.
    pub async fn framework_id(&self, word: &str) -> Result<String, Failure> {
        let mut found = self.search("framework", word, "").await;
        let is_active = |framework: &Row| framework.state == "active";
        let has_namesake = found.rows.iter().any(|framework| is_active(framework) && framework.name == word);
        if has_namesake {
            found.rows.retain(|framework| is_active(framework) || framework.id == word);
        }
        Ok(id_among("framework", word, &found)?.unwrap_or_else(|| word.to_owned()))
    }

    /// Replaces a command's task and its `--framework` with their ids.
    pub async fn resolve_task(&self, task: &mut String, framework: &mut Option<String>) -> Result<(), Failure> {
        if let Some(framework) = framework {
            *framework = self.framework_id(framework).await?;
        }
        *task = self.task_id(task, framework.as_deref()).await?;
        Ok(())
    }

    /// Finds nothing for a caller who may not list.
    pub async fn search(&self, kind: &str, word: &str, filter: &str) -> Found {
        let part = word.rsplit(ELLIPSIS).find(|part| !part.is_empty()).unwrap_or(word);
        let path = format!("/master/ui/{kind}s?limit={MAX_ROWS}&search={}{filter}", escaped(part));
        self.read(self.master, &path).await.unwrap_or_default()
    }
}

fn id_among(kind: &str, word: &str, page: &Found) -> Result<Option<String>, Failure> {
    let found = choose(kind, word, &page.rows)?;
    let is_partial = page.total > MAX_ROWS;
    if is_partial && found.is_none_or(|row| row.id != word) {
        return Err(Failure::new(format!("more than {MAX_ROWS} {kind}s match {word}; type more of the id")));
    }
    Ok(found.map(Named::id))
}

/// The one row that has this id, or else this name, or else this part of an id.
pub fn choose<'a, T: Named>(
    kind: &str,
    word: &str,
    rows: impl IntoIterator<Item = &'a T>,
) -> Result<Option<&'a T>, Failure> {
    let rank = |row: &T| {
        [row.id() == word, row.has_name(word), abbreviates(word, &row.id(), kind)].iter().position(|matches| *matches)
    };
    // An unset variable in a script must not select anything.
    let mut matching = Vec::from_iter(rows.into_iter().filter(|row| !word.is_empty() && rank(row).is_some()));
    let best = matching.iter().filter_map(|row| rank(row)).min();
    matching.retain(|row| rank(row) == best);
    if matching.iter().all(|row| row.id() == matching[0].id()) {
        return Ok(matching.first().copied());
    }
    let ids = Vec::from_iter(matching.iter().take(MAX_SHOWN).map(|row| row.id())).join(", ");
    let more = if matching.len() > MAX_SHOWN { " and more" } else { "" };
    Err(Failure::new(printable(&format!("several {kind}s match {word}; use one of their ids: {ids}{more}"))))
}

/// Whether `word` is the start of the id, the form that a table shows, or the serial number of an agent or framework.
fn abbreviates(word: &str, id: &str, kind: &str) -> bool {
    if let Some((start, end)) = word.split_once(ELLIPSIS) {
        return id.strip_prefix(start).is_some_and(|rest| rest.ends_with(end));
    }
    let is_digit = |c: char| c.is_ascii_digit();
    match id.strip_prefix(word) {
        // `web.1` may be the whole id of a task that has ended, so it never means `web.10`.
        Some(rest) => !(word.ends_with(is_digit) && rest.chars().all(is_digit)),
        None => kind != "task" && id.rsplit('-').next() == Some(word),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_counts_before_name_and_name_before_prefix() {
        let rows = [("web.7f.10", "web"), ("webhook.a1", "db"), ("db", "other")];
        let rows = rows.map(|(id, name)| Row { id: id.into(), name: name.into(), ..Row::default() });
        let chosen = |word| choose("task", word, &rows).map(|row| row.map(Named::id).unwrap_or_default());
        for (word, id) in
            [("db", "db"), ("web", "web.7f.10"), ("webh", "webhook.a1"), ("we…10", "web.7f.10"), ("web.7f.1", ""), ("", "")]
        {
            assert_eq!(chosen(word).unwrap(), id, "{word}");
        }
        assert!(chosen("we").unwrap_err().why.ends_with("web.7f.10, webhook.a1"));
    }

    #[test]
    fn partial_search_proves_no_uniqueness() {
        let page = Found { rows: vec![Row { id: "web.1".into(), ..Row::default() }], total: 501 };
        assert!(id_among("task", "web", &page).is_err());
        assert_eq!(id_among("task", "web.1", &page).unwrap().unwrap(), "web.1");
    }
}
