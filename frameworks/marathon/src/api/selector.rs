//! Label selectors, such as `team==web,env in (prod,qa)`.

use std::sync::LazyLock;

use regex::Regex;

use crate::{
    error::{Error, Result},
    model::Labels,
};

const WORD: &str = r"(?:[-A-Za-z0-9_.]|\\.)+";

static PATTERNS: LazyLock<[Regex; 3]> = LazyLock::new(|| {
    let term = format!(r"^ *({WORD})(?: *(==|!=) *({WORD})| +(in|notin) *\( *({WORD}(?: *, *{WORD})*) *\))? *(?:,|$)");
    [term.as_str(), WORD, r"\\(.)"].map(|pattern| Regex::new(pattern).expect("the patterns are valid"))
});

/// The label must exist, and its value must be among `values` exactly if `included`.
struct Term {
    key: String,
    included: bool,
    values: Vec<String>,
}

pub(super) struct Selector(Vec<Term>);

impl Selector {
    pub(super) fn parse(mut text: &str) -> Result<Selector> {
        let mut terms = Vec::new();
        while !text.is_empty() {
            let [term, word, escape] = &*PATTERNS;
            let advice = "write KEY, KEY==VALUE, KEY!=VALUE, KEY in (A,B) or KEY notin (A,B)";
            let found = term
                .captures(text)
                .ok_or_else(|| Error::Status(422, format!("Cannot parse the label selector at {text:?}; {advice}")))?;
            let part = |a, b| found.get(a).or(found.get(b)).map_or("", |part| part.as_str());
            let unescape = |text: &str| escape.replace_all(text, "$1").into_owned();
            let values = word.find_iter(part(3, 5)).map(|value| unescape(value.as_str())).collect();
            terms.push(Term { key: unescape(&found[1]), included: matches!(part(2, 4), "==" | "in"), values });
            text = &text[found[0].len()..];
        }
        Ok(Selector(terms))
    }

    pub(super) fn matches(&self, labels: &Labels) -> bool {
        self.0.iter().all(|term| labels.get(&term.key).is_some_and(|value| term.values.contains(value) == term.included))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors() {
        let labels = Labels::from([("a".into(), "1".into()), ("b c".into(), "x,y".into())]);
        let matches = |text| Selector::parse(text).ok().map(|selector| selector.matches(&labels));
        assert_eq!(["", "a", "a==1", "a != 2", r"a in (0, 1), b\ c==x\,y", "a notin (2)"].map(matches), [Some(true); 6]);
        assert_eq!(["z", "z!=1", "a==1,a==2", "a notin (1)"].map(matches), [Some(false); 4]);
        assert_eq!(["a=1", "a in (", ","].map(matches), [None; 3]);
    }
}
