//! Loading the library, its version, and the classes that it refuses.

use std::ffi::c_void;

use jni::{
    Env, JValue, JavaVM, jni_sig, jni_str,
    objects::JObject,
    sys::{self, JNI_ERR, JNI_VERSION_1_6, jint},
};
use mesos_driver::logging::{self, Level};

use crate::java::{self, Error, Result, native};

/// The release of Apache Mesos whose Java API this is.
pub(crate) const VERSION: [i64; 3] = [1, 11, 0];

#[allow(unsafe_code, reason = "the JVM finds this function by its symbol, and passes a raw pointer")]
#[unsafe(no_mangle)]
unsafe extern "system" fn JNI_OnLoad(vm: *mut sys::JavaVM, _reserved: *mut c_void) -> jint {
    let loaded = std::panic::catch_unwind(|| {
        // SAFETY: the JVM passes a pointer to itself, which is valid for the rest of the process.
        let vm = unsafe { JavaVM::from_raw(vm) };
        vm.attach_current_thread_for_scope(load)
    });
    match loaded {
        Ok(Ok(())) => JNI_VERSION_1_6,
        Ok(Err(error)) => {
            eprintln!("cannot load libmesos: {error:?}; Mesos' jar must be on the class path");
            JNI_ERR
        }
        Err(_) => JNI_ERR,
    }
}

fn load(env: &mut Env<'_>) -> Result<()> {
    start_logging();
    let class = env.find_class(jni_str!("org/apache/mesos/MesosNativeLibrary"))?;
    java::remember_loader_of(env, &class)?;
    Ok(env.set_static_field(&class, jni_str!("loaded"), jni_sig!("Z"), JValue::Bool(true))?)
}

fn start_logging() {
    let chosen = std::env::var("MESOS_LOG_LEVEL").unwrap_or_else(|_| "warn".to_owned());
    let level = chosen.parse::<Level>().or_else(|why| {
        eprintln!("libmesos logs warnings, because MESOS_LOG_LEVEL is invalid: {why}");
        "warn".parse()
    });
    if let Ok(level) = level {
        logging::to_stderr(&level, false);
    }
}

native!("MesosNativeLibrary__1version", |env, _class| -> JObject<'a> {
    java::construct(env, "org/apache/mesos/MesosNativeLibrary$Version", "(JJJ)V", &VERSION.map(JValue::Long))
});

fn refuse_log() -> Result<()> {
    Err(Error::unsupported("this libmesos does not support the replicated Log; use the classes of org.apache.mesos.state"))
}

// A symbol without parameter types serves all overloads. No constructor succeeds, so only finalizers can be called after it.
native!("Log_initialize", |_env, _this| -> () { refuse_log() });
native!("Log_00024Reader_initialize", |_env, _this| -> () { refuse_log() });
native!("Log_00024Writer_initialize", |_env, _this| -> () { refuse_log() });
native!("Log_finalize", |_env, _this| -> () { Ok(()) });
native!("Log_00024Reader_finalize", |_env, _this| -> () { Ok(()) });
native!("Log_00024Writer_finalize", |_env, _this| -> () { Ok(()) });
