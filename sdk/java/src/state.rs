//! The classes of `org.apache.mesos.state`, on the masters' store.

mod future;
mod worker;

use std::sync::Arc;

use jni::{Env, objects::JObject};

use self::worker::{Operation, State, Variable};
use crate::{
    handles::Handles,
    java::{self, Error, Result, native},
};

static STATES: Handles<State> = Handles::new();
static VARIABLES: Handles<Variable> = Handles::new();

const STATE_FIELD: &str = "__state";
const VARIABLE_FIELD: &str = "__variable";

/// The classes name a place by a path. It selects the namespace, and their other arguments have no meaning here.
fn initialize(env: &mut Env<'_>, this: &JObject<'_>, namespace: String) -> Result<()> {
    let state = State::open(namespace).map_err(Error::illegal_state)?;
    STATES.attach(env, this, STATE_FIELD, Arc::new(state))
}

fn initialize_at_znode(env: &mut Env<'_>, this: &JObject<'_>, znode: &JObject<'_>) -> Result<()> {
    let znode = java::read_text(env, znode)?;
    initialize(env, this, format!("java-znode:/{}", znode.trim_matches('/')))
}

native!("state_ZooKeeperState_initialize", |env,
                                            this,
                                            _servers: JObject<'a>,
                                            _timeout: i64,
                                            _unit: JObject<'a>,
                                            znode: JObject<'a>|
 -> () { initialize_at_znode(env, &this, &znode) });

native!("state_LogState_initialize", |env,
                                      this,
                                      _servers: JObject<'a>,
                                      _timeout: i64,
                                      _unit: JObject<'a>,
                                      znode: JObject<'a>|
 -> () { initialize_at_znode(env, &this, &znode) });

native!("state_LevelDBState_initialize", |env, this, path: JObject<'a>| -> () {
    let path = std::path::absolute(java::read_text(env, &path)?).map_err(Error::illegal_argument)?;
    initialize(env, &this, format!("java-path:{}", path.display()))
});

native!("state_AbstractState_finalize", |env, this| -> () { STATES.remove(env, &this, STATE_FIELD).map(drop) });
native!("state_LogState_finalize", |env, this| -> () { STATES.remove(env, &this, STATE_FIELD).map(drop) });

/// Returns the handle of the operation's future.
fn begin(env: &mut Env<'_>, this: &JObject<'_>, operation: Operation) -> Result<i64> {
    Ok(future::FUTURES.insert(STATES.get(env, this, STATE_FIELD)?.begin(operation)))
}

native!("state_AbstractState__1_1fetch", |env, this, name: JObject<'a>| -> i64 {
    let name = java::read_text(env, &name)?;
    begin(env, &this, Operation::Fetch(name))
});

native!("state_AbstractState__1_1store", |env, this, variable: JObject<'a>| -> i64 {
    let variable = VARIABLES.get(env, &variable, VARIABLE_FIELD)?;
    begin(env, &this, Operation::Store(variable))
});

native!("state_AbstractState__1_1expunge", |env, this, variable: JObject<'a>| -> i64 {
    let variable = VARIABLES.get(env, &variable, VARIABLE_FIELD)?;
    begin(env, &this, Operation::Expunge(variable))
});

native!("state_AbstractState__1_1names", |env, this| -> i64 { begin(env, &this, Operation::Names) });

fn write_variable<'a>(env: &mut Env<'a>, variable: Arc<Variable>) -> Result<JObject<'a>> {
    let object = java::construct(env, "org/apache/mesos/state/Variable", "()V", &[])?;
    VARIABLES.attach(env, &object, VARIABLE_FIELD, variable)?;
    Ok(object)
}

native!("state_Variable_value", |env, this| -> JObject<'a> {
    let variable = VARIABLES.get(env, &this, VARIABLE_FIELD)?;
    Ok(env.byte_array_from_slice(&variable.value)?.into())
});

native!("state_Variable_mutate", |env, this, value: JObject<'a>| -> JObject<'a> {
    let before = VARIABLES.get(env, &this, VARIABLE_FIELD)?;
    let value = java::read_bytes(env, &value)?;
    write_variable(env, Arc::new(Variable { name: before.name.clone(), value, version: before.version }))
});

native!("state_Variable_finalize", |env, this| -> () { VARIABLES.remove(env, &this, VARIABLE_FIELD).map(drop) });
