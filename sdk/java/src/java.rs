//! Exports native methods, and moves values between Java and Rust.

use std::{collections::BTreeMap, sync::OnceLock, time::Duration};

use jni::{
    Env, EnvUnowned, JValue, JValueOwned,
    errors::{Error as JniError, ThrowRuntimeExAndDefault},
    objects::{JByteArray, JClass, JObject, JString},
    refs::Global,
    signature::{RuntimeFieldSignature, RuntimeMethodSignature},
    strings::JNIString,
};
use mesos_v1::{Message, pb};
use parking_lot::Mutex;

/// Local references that one conversion may make.
pub(crate) const FRAME_CAPACITY: usize = 32;

/// The loader of Mesos' jar. A thread that this library has started would otherwise see only the system's classes.
static LOADER: OnceLock<Global<JObject<'static>>> = OnceLock::new();
static CLASSES: Mutex<BTreeMap<&'static str, Global<JClass<'static>>>> = Mutex::new(BTreeMap::new());

#[derive(Debug)]
pub(crate) enum Error {
    /// A JNI function has failed, usually with a pending exception.
    Jni(JniError),
    /// An exception to throw: its class and its message.
    Throw(&'static str, String),
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl From<JniError> for Error {
    fn from(error: JniError) -> Error {
        Error::Jni(error)
    }
}

impl Error {
    pub(crate) fn illegal_argument(why: impl ToString) -> Error {
        Error::Throw("java/lang/IllegalArgumentException", why.to_string())
    }

    pub(crate) fn illegal_state(why: impl ToString) -> Error {
        Error::Throw("java/lang/IllegalStateException", why.to_string())
    }

    pub(crate) fn unsupported(why: impl ToString) -> Error {
        Error::Throw("java/lang/UnsupportedOperationException", why.to_string())
    }
}

/// Exports a native method of a class in `org.apache.mesos`. The name is the rest of its JNI symbol.
macro_rules! native {
    ($($name:literal)+, |$env:ident, $this:ident $(, $argument:ident: $kind:ty)*| -> $result:ty $body:block) => {
        const _: () = {
            #[allow(unsafe_code, reason = "the JVM finds a native method by its symbol, whose prefix is Mesos' own")]
            #[unsafe(export_name = concat!("Java_org_apache_mesos_", $($name),+))]
            extern "system" fn method<'a>(
                env: jni::EnvUnowned<'a>,
                $this: jni::objects::JObject<'a>,
                $($argument: $kind),*
            ) -> $result {
                $crate::java::enter(env, |$env| $body)
            }
        };
    };
}
pub(crate) use native;

/// Runs a native method. An error or a panic becomes a Java exception.
pub(crate) fn enter<'a, T: Default + 'a>(mut env: EnvUnowned<'a>, method: impl FnOnce(&mut Env<'a>) -> Result<T>) -> T {
    let outcome = env.with_env(|env| match method(env) {
        Ok(value) => Ok(value),
        Err(Error::Jni(error)) => Err(error),
        Err(Error::Throw(class, message)) => throw(env, class, &message).map(|()| T::default()),
    });
    outcome.resolve::<ThrowRuntimeExAndDefault>()
}

fn throw(env: &mut Env<'_>, class: &str, message: &str) -> jni::errors::Result<()> {
    let class = env.find_class(JNIString::new(class))?;
    env.throw_new(class, JNIString::new(message))
}

pub(crate) fn remember_loader_of(env: &mut Env<'_>, class: &JClass<'_>) -> Result<()> {
    let loader = call(env, class, "getClassLoader", "()Ljava/lang/ClassLoader;", &[])?.l()?;
    let loader = env.new_global_ref(loader)?;
    LOADER.get_or_init(|| loader);
    Ok(())
}

/// Loads a class by a name such as `org/apache/mesos/Protos$Offer`.
pub(crate) fn class<'a>(env: &mut Env<'a>, name: &'static str) -> Result<JClass<'a>> {
    if let Some(class) = CLASSES.lock().get(name) {
        return Ok(env.new_local_ref(class)?);
    }
    // The lock is not held meanwhile, because a class's initializer may call this library.
    let loader = LOADER.get().ok_or_else(|| Error::illegal_state("libmesos was not loaded by a JVM"))?;
    let dotted = env.new_string(name.replace('/', "."))?;
    let signature = RuntimeMethodSignature::from_str("(Ljava/lang/String;ZLjava/lang/ClassLoader;)Ljava/lang/Class;")?;
    let arguments = [JValue::Object(&dotted), JValue::Bool(true), JValue::Object(loader)];
    let class_class = env.find_class(JNIString::new("java/lang/Class"))?;
    let found = env.call_static_method(class_class, JNIString::new("forName"), signature.method_signature(), &arguments)?;
    let found = env.cast_local::<JClass>(found.l()?)?;
    CLASSES.lock().insert(name, env.new_global_ref(&found)?);
    Ok(found)
}

fn require(object: &JObject<'_>) -> Result<()> {
    if object.is_null() {
        return Err(Error::Throw("java/lang/NullPointerException", "an argument of a Mesos call is null".to_owned()));
    }
    Ok(())
}

pub(crate) fn call<'a>(
    env: &mut Env<'a>,
    object: &JObject<'_>,
    method: &str,
    signature: &str,
    arguments: &[JValue<'_>],
) -> Result<JValueOwned<'a>> {
    require(object)?;
    let signature = RuntimeMethodSignature::from_str(signature)?;
    Ok(env.call_method(object, JNIString::new(method), signature.method_signature(), arguments)?)
}

/// Calls a static method that takes one argument and returns an object of its own class.
pub(crate) fn call_factory<'a>(
    env: &mut Env<'a>,
    class_name: &'static str,
    method: &str,
    parameter: &str,
    argument: JValue<'_>,
) -> Result<JObject<'a>> {
    let class = class(env, class_name)?;
    let signature = RuntimeMethodSignature::from_str(format!("({parameter})L{class_name};"))?;
    Ok(env.call_static_method(class, JNIString::new(method), signature.method_signature(), &[argument])?.l()?)
}

pub(crate) fn construct<'a>(
    env: &mut Env<'a>,
    class_name: &'static str,
    signature: &str,
    arguments: &[JValue<'_>],
) -> Result<JObject<'a>> {
    let class = class(env, class_name)?;
    let signature = RuntimeMethodSignature::from_str(signature)?;
    Ok(env.new_object(class, signature.method_signature(), arguments)?)
}

pub(crate) fn field<'a>(env: &mut Env<'a>, object: &JObject<'_>, name: &str, signature: &str) -> Result<JValueOwned<'a>> {
    require(object)?;
    let signature = RuntimeFieldSignature::from_str(signature)?;
    Ok(env.get_field(object, JNIString::new(name), signature.field_signature())?)
}

pub(crate) fn object_field<'a>(env: &mut Env<'a>, object: &JObject<'_>, name: &str, class: &str) -> Result<JObject<'a>> {
    Ok(field(env, object, name, &format!("L{class};"))?.l()?)
}

pub(crate) fn set_long_field(env: &mut Env<'_>, object: &JObject<'_>, name: &str, value: i64) -> Result<()> {
    let signature = RuntimeFieldSignature::from_str("J")?;
    Ok(env.set_field(object, JNIString::new(name), signature.field_signature(), JValue::Long(value))?)
}

pub(crate) fn read_text(env: &mut Env<'_>, text: &JObject<'_>) -> Result<String> {
    require(text)?;
    Ok(env.as_cast::<JString>(text)?.try_to_string(env)?)
}

pub(crate) fn read_bytes(env: &mut Env<'_>, bytes: &JObject<'_>) -> Result<Vec<u8>> {
    require(bytes)?;
    Ok(env.convert_byte_array(&*env.as_cast::<JByteArray>(bytes)?)?)
}

pub(crate) fn read_message<M: Message + Default>(env: &mut Env<'_>, message: &JObject<'_>) -> Result<M> {
    let bytes = call(env, message, "toByteArray", "()[B", &[])?.l()?;
    pb::decode(&read_bytes(env, &bytes)?).map_err(Error::illegal_argument)
}

pub(crate) fn read_optional<M: Message + Default>(env: &mut Env<'_>, message: &JObject<'_>) -> Result<Option<M>> {
    if message.is_null() { Ok(None) } else { read_message(env, message).map(Some) }
}

/// Reads a `java.util.Collection`.
pub(crate) fn read_all<T>(
    env: &mut Env<'_>,
    collection: &JObject<'_>,
    read: fn(&mut Env<'_>, &JObject<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    let iterator = call(env, collection, "iterator", "()Ljava/util/Iterator;", &[])?.l()?;
    let mut items = Vec::new();
    while call(env, &iterator, "hasNext", "()Z", &[])?.z()? {
        items.push(env.with_local_frame(FRAME_CAPACITY, |env| {
            let item = call(env, &iterator, "next", "()Ljava/lang/Object;", &[])?.l()?;
            read(env, &item)
        })?);
    }
    Ok(items)
}

/// Reads an amount of a `TimeUnit`. A negative one is zero.
pub(crate) fn read_duration(env: &mut Env<'_>, amount: i64, unit: &JObject<'_>) -> Result<Duration> {
    let nanos = call(env, unit, "toNanos", "(J)J", &[JValue::Long(amount)])?.j()?;
    Ok(Duration::from_nanos(nanos.try_into().unwrap_or(0)))
}

pub(crate) fn write_message<'a>(env: &mut Env<'a>, class: &'static str, encoded: &[u8]) -> Result<JObject<'a>> {
    let bytes = env.byte_array_from_slice(encoded)?;
    call_factory(env, class, "parseFrom", "[B", JValue::Object(&bytes))
}

/// Makes a `java.util.ArrayList`.
pub(crate) fn write_all<'a, T>(
    env: &mut Env<'a>,
    items: &[T],
    write: impl for<'frame> Fn(&mut Env<'frame>, &T) -> Result<JObject<'frame>>,
) -> Result<JObject<'a>> {
    let list = construct(env, "java/util/ArrayList", "()V", &[])?;
    for item in items {
        env.with_local_frame(FRAME_CAPACITY, |env| {
            let item = write(env, item)?;
            call(env, &list, "add", "(Ljava/lang/Object;)Z", &[JValue::Object(&item)]).map(drop)
        })?;
    }
    Ok(list)
}
