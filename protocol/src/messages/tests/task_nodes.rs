//! Samples of the requests of actor nodes and of their responses. Users' programs keep these for as long as they run.

use super::{SECOND, golden::variants_are_golden};
use crate::messages::task_nodes::*;

#[test]
fn golden_bytes_are_kept() {
    let address = ([10, 0, 0, 7], 31000).into();
    let version = Version { epoch: 3, changes: 4 };
    let sync = Sync {
        sequence: 9,
        stage: Stage::Ready,
        gossip: address,
        known: Some(version),
        wants_certificate: true,
        name: Some("0".into()),
    };
    let requests = [
        Request::Sync(sync),
        Request::Lookup("ping.node".into()),
        Request::Token,
        Request::CheckCallToken(Token("t".into())),
        Request::CheckUserToken(Token("t".into())),
    ];
    variants_are_golden("mesos.task_nodes.request", 1, &requests);

    let settings = Settings {
        group: "ping".into(),
        principals: Some(["eng".into()].into()),
        revoked: [("eng".into(), 5)].into(),
        key_ids: vec!["key".into()],
        is_complete: true,
    };
    let roster = Roster {
        version,
        as_of: SECOND,
        settings: Some(settings),
        members: [("a".into(), Some(Member { gossip: address, stage: Stage::Leaving })), ("b".into(), None)].into(),
        reaches: vec!["db".into()],
        scheduler: Some(address),
        certificate: Some(vec![1, 2]),
    };
    let responses = [
        Response::Roster(Box::new(roster)),
        Response::Found { group: "ping".into(), nodes: vec![address] },
        Response::Token { masters: vec!["m1:5050".into()], key_ids: vec!["key".into()], token: Ok(Token("t".into())) },
        Response::Caller { principal: "ann".into(), expires: SECOND },
        Response::Parent { principal: "ann".into(), expires: SECOND, key: Some(VerificationKey([7; 32])) },
    ];
    variants_are_golden("mesos.task_nodes.response", 1, &responses);
}
