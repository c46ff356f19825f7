//! Numbers that JSON cannot express.

use std::cell::Cell;

use serde::{Serialize, Serializer};

use crate::management::http::Response;

#[derive(Serialize)]
struct Trial {
    loss: Option<f64>,
}

#[test]
fn json_refuses_nan_and_infinity() {
    for loss in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        let response = Response::json(&[Trial { loss: None }, Trial { loss: Some(loss) }]);
        assert_eq!(response.status, 500);
        let text = String::from_utf8(response.body).unwrap();
        assert!(text.contains(&format!("its field `loss` has the number {loss};")), "{text}");
    }
}

#[test]
fn json_keeps_other_nulls() {
    let response = Response::json(&(Trial { loss: None }, Some(()), serde_json::json!(f64::NAN), 0.5));
    assert_eq!(response.status, 200);
    assert_eq!(String::from_utf8(response.body).unwrap(), r#"[{"loss":null},null,null,0.5]"#);
}

/// Counts how often it is serialised.
struct Counted(Cell<u32>);

impl Serialize for Counted {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.set(self.0.get() + 1);
        serializer.serialize_f64(0.5)
    }
}

#[test]
fn json_without_null_is_serialised_once() {
    let counted = Counted(Cell::new(0));
    assert_eq!(Response::json(&counted).status, 200);
    assert_eq!(counted.0.get(), 1);
}
