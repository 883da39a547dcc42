//! Counts the words of its input. The process stays, and libskep_runner calls `handle` for each invocation.

use std::ffi::{c_char, c_int, c_uint, c_void};
use std::{panic, process, ptr, slice};

/// The function. It runs on as many concurrent threads as `scaling.concurrency` says.
fn answer(input: &[u8]) -> Result<Vec<u8>, String> {
    match String::from_utf8_lossy(input).split_whitespace().count() {
        0 => Err("no words in the input".into()),
        words => Ok(format!("{words} words\n").into_bytes()),
    }
}

/// The first fields of `struct skep_call` in skep_runner.h.
#[repr(C)]
struct Call {
    invocation: *const c_char,
    id: u64,
    input: *const u8,
    input_size: usize,
}

/// `struct skep_runner`.
#[repr(C)]
struct Runner {
    handler: unsafe extern "C" fn(*mut Call) -> c_int,
    restored: Option<unsafe extern "C" fn(*const u8, u64, *mut c_void) -> c_int>,
    context: *mut c_void,
    concurrency_max: c_uint,
    flags: c_uint,
    before_snapshot: Option<unsafe extern "C" fn(*mut c_void) -> c_int>,
}

#[link(name = "skep_runner", kind = "static")]
unsafe extern "C" {
    fn skep_run(runner: *const Runner) -> c_int;
    fn skep_write(call: *mut Call, data: *const u8, size: usize) -> c_int;
    fn skep_fail(call: *mut Call, format: *const c_char, ...) -> c_int;
}

unsafe extern "C" fn handle(call: *mut Call) -> c_int {
    let input = match unsafe { (*call).input_size } {
        0 => &[],
        size => unsafe { slice::from_raw_parts((*call).input, size) },
    };
    // A panic must not unwind into C. Its message goes to the log.
    match panic::catch_unwind(|| answer(input)).unwrap_or_else(|_| Err("the function panicked".into())) {
        Ok(output) => unsafe { skep_write(call, output.as_ptr(), output.len()) },
        Err(text) => unsafe { skep_fail(call, c"%.*s".as_ptr(), text.len() as c_int, text.as_ptr()) },
    }
}

/// Runs in each instance that starts from the snapshot. Reseed your generators here.
unsafe extern "C" fn restored(_entropy: *const u8, _unix_us: u64, _context: *mut c_void) -> c_int {
    0
}

fn main() {
    let runner = Runner {
        handler: handle,
        restored: Some(restored),
        context: ptr::null_mut(),
        concurrency_max: 0,
        flags: 0,
        before_snapshot: None,
    };
    process::exit(unsafe { skep_run(&runner) });
}
