//! Calls the methods of a Java scheduler or executor, one at a time.

use std::sync::Arc;

use jni::{Env, JValue, JavaVM, jni_str, objects::JObject, refs::Weak, vm::AttachConfig};
use libprocess::os::blocking;
use mesos_v1::{Message, pb};
use parking_lot::Mutex;

use crate::{
    java::{self, Error, FRAME_CAPACITY, Result},
    lifecycle::Lifecycle,
};

/// Where a driver keeps the object that gets its callbacks.
pub(crate) struct Interface {
    pub(crate) field: &'static str,
    /// The type of that field.
    pub(crate) listener: &'static str,
    /// The type of the first parameter of each callback, which is the driver.
    pub(crate) driver: &'static str,
}

/// An argument after the first. Messages are encoded, and have the name of their class.
pub(crate) enum Argument {
    Message(&'static str, Vec<u8>),
    List(&'static str, Vec<Vec<u8>>),
    Bytes(Vec<u8>),
    Text(String),
    Int(i32),
}

impl Argument {
    pub(crate) fn message(class: &'static str, message: &dyn Message) -> Argument {
        Argument::Message(class, pb::encode(message))
    }

    fn signature(&self) -> String {
        match self {
            Argument::Message(class, _) => format!("L{class};"),
            Argument::List(..) => "Ljava/util/List;".to_owned(),
            Argument::Bytes(_) => "[B".to_owned(),
            Argument::Text(_) => "Ljava/lang/String;".to_owned(),
            Argument::Int(_) => "I".to_owned(),
        }
    }

    fn to_java<'a>(&self, env: &mut Env<'a>) -> Result<jni::JValueOwned<'a>> {
        let object = match self {
            Argument::Message(class, encoded) => java::write_message(env, class, encoded)?,
            Argument::List(class, all) => {
                java::write_all(env, all, |env, encoded| java::write_message(env, class, encoded))?
            }
            Argument::Bytes(bytes) => env.byte_array_from_slice(bytes)?.into(),
            Argument::Text(text) => env.new_string(text)?.into(),
            Argument::Int(number) => return Ok(jni::JValueOwned::Int(*number)),
        };
        Ok(jni::JValueOwned::Object(object))
    }
}

pub(crate) struct Listener {
    /// Weak, so that a driver which the program has dropped is finalized.
    driver: Weak<JObject<'static>>,
    interface: &'static Interface,
    lifecycle: Arc<Lifecycle>,
    /// Held during a callback. One may outlive the actor that waited for it.
    turn: Mutex<()>,
}

impl Listener {
    pub(crate) fn new(
        env: &mut Env<'_>,
        driver: &JObject<'_>,
        interface: &'static Interface,
        lifecycle: Arc<Lifecycle>,
    ) -> Result<Arc<Listener>> {
        Ok(Arc::new(Listener { driver: env.new_weak_ref(driver)?, interface, lifecycle, turn: Mutex::new(()) }))
    }

    /// Calls a method while the driver runs, and aborts the driver if the method throws. Returns whether it still runs.
    ///
    /// It returns at once when the driver is stopped, because the method itself may be waiting in `stop`.
    pub(crate) async fn call(self: &Arc<Self>, method: &'static str, arguments: Vec<Argument>) -> bool {
        self.lifecycle.until_stopped(self.call_if(Lifecycle::is_running, method, arguments)).await;
        self.lifecycle.is_running()
    }

    /// Aborts the driver, and calls `error`.
    pub(crate) async fn fail(self: &Arc<Self>, why: String) {
        tracing::error!("{why}");
        self.lifecycle.abort_with(self.call_if(|_| true, "error", vec![Argument::Text(why)])).await;
    }

    async fn call_if(self: &Arc<Self>, is_wanted: fn(&Lifecycle) -> bool, method: &'static str, arguments: Vec<Argument>) {
        let listener = self.clone();
        let called = blocking::run(move || {
            let _turn = listener.turn.lock();
            Ok(if is_wanted(&listener.lifecycle) { listener.call_attached(method, &arguments) } else { Ok(()) })
        });
        let cause = match called.await {
            Ok(Ok(())) => return,
            Ok(Err(Error::Jni(error))) => error.to_string(),
            Ok(Err(Error::Throw(_, why))) => why,
            Err(error) => error.to_string(),
        };
        tracing::error!(%cause, "the callback {method} has failed; aborting the driver");
        self.lifecycle.abort();
    }

    fn call_attached(&self, method: &str, arguments: &[Argument]) -> Result<()> {
        let config = || AttachConfig::new().scoped(true).thread_name(jni_str!("libmesos-callback"));
        JavaVM::singleton()?.attach_current_thread_with_config(config, Some(FRAME_CAPACITY), |env| {
            let result = self.invoke(env, method, arguments);
            if env.exception_check() {
                // This prints the stack trace and clears the exception.
                env.exception_describe();
            }
            result
        })
    }

    fn invoke(&self, env: &mut Env<'_>, method: &str, arguments: &[Argument]) -> Result<()> {
        let driver = self.driver.upgrade_local(env)?;
        let driver =
            driver.ok_or_else(|| Error::illegal_state("the driver was garbage collected; keep a reference to it"))?;
        let listener = java::object_field(env, &driver, self.interface.field, self.interface.listener)?;
        let parameters: String = arguments.iter().map(Argument::signature).collect();
        let owned = arguments.iter().map(|argument| argument.to_java(env)).collect::<Result<Vec<_>>>()?;
        let mut values = vec![JValue::Object(&driver)];
        values.extend(owned.iter().map(jni::JValueOwned::borrow));
        java::call(env, &listener, method, &format!("(L{};{parameters})V", self.interface.driver), &values).map(drop)
    }
}
