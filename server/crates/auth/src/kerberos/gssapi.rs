//! The acceptor's side of MIT Kerberos' GSS-API (RFC 2744), which does all parsing and cryptography.
//!
//! The library is loaded when it is first used, as the HDFS client does it. Linking it would make it a
//! requirement of every host, including Spark's workers, which run the server's program.

#![expect(unsafe_code, reason = "calls a C library")]

use anyhow::{anyhow, bail};
use libloading::Library;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr::{null, null_mut};
use std::sync::LazyLock;
use std::time::Duration;

const LIBRARY: &str = "libgssapi_krb5.so.2";
const COMPLETE: u32 = 0;
const CONTINUE_NEEDED: u32 = 1;
const ANONYMOUS_FLAG: u32 = 64;
const INDEFINITE: u32 = u32::MAX;
const USAGE_ACCEPT: c_int = 2;
const MAJOR_CODE: c_int = 1;
const MINOR_CODE: c_int = 2;
/// 1.2.840.113554.1.2.2
const KERBEROS: Oid = Oid::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");
/// 1.3.6.1.5.5.2
const SPNEGO: Oid = Oid::of(b"\x2b\x06\x01\x05\x05\x02");
/// 1.2.840.113554.1.2.1.4
const HOST_BASED_SERVICE: Oid = Oid::of(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04");

/// A client whose ticket is valid.
pub(super) struct AcceptedClient {
    pub(super) principal: String,
    /// What `auth_to_local` of `krb5.conf` makes of the principal.
    pub(super) local_name: Option<String>,
    pub(super) valid_for: Duration,
    /// The token by which the client authenticates the server.
    pub(super) reply: Vec<u8>,
}

/// The keys of all principals `HTTP/…` in a keytab.
pub(super) struct Acceptor {
    api: &'static Api,
    credential: OwnedHandle,
}

impl Acceptor {
    pub(super) fn open(keytab: &CStr) -> anyhow::Result<Self> {
        static API: LazyLock<Result<Api, libloading::Error>> = LazyLock::new(Api::load);
        let api = API.as_ref().map_err(|error| {
            anyhow!("cannot load {LIBRARY} ({error}): install libgssapi-krb5-2 or krb5-libs")
        })?;
        let mut name = OwnedHandle::new(api.gss_release_name);
        let service = Buffer::of(b"HTTP");
        // SAFETY: all pointers are to live values, and the library copies its inputs.
        api.call(|minor| unsafe {
            (api.gss_import_name)(minor, &service, &HOST_BASED_SERVICE, &mut name.handle)
        })?;
        let mut credential = OwnedHandle::new(api.gss_release_cred);
        let oids = [KERBEROS, SPNEGO];
        let mechanisms = OidSet {
            count: oids.len(),
            elements: oids.as_ptr(),
        };
        let entry = [c"keytab".as_ptr(), keytab.as_ptr()];
        let store = Store {
            count: 1,
            elements: &entry,
        };
        // SAFETY: as above. The two null outputs are optional.
        api.call(|minor| unsafe {
            (api.gss_acquire_cred_from)(
                minor,
                name.handle,
                INDEFINITE,
                &mechanisms,
                USAGE_ACCEPT,
                &store,
                &mut credential.handle,
                null_mut(),
                null_mut(),
            )
        })?;
        Ok(Self { api, credential })
    }

    /// Reads the keytab and writes the replay cache, but contacts no KDC. A ticket that the client
    /// delegates is dropped.
    pub(super) fn accept(&self, token: &[u8]) -> anyhow::Result<AcceptedClient> {
        let api = self.api;
        let mut client = OwnedHandle::new(api.gss_release_name);
        let mut reply = Buffer::EMPTY;
        let mut context = null_mut();
        let mut flags = 0;
        let mut seconds = 0;
        // SAFETY: all pointers are to live values, and the null ones are optional.
        let outcome = api.call(|minor| unsafe {
            (api.gss_accept_sec_context)(
                minor,
                &mut context,
                self.credential.handle,
                &Buffer::of(token),
                null(),
                &mut client.handle,
                null_mut(),
                &mut reply,
                &mut flags,
                &mut seconds,
                null_mut(),
            )
        });
        // SAFETY: both are null or come from that call, which may set them although it fails.
        let reply = unsafe {
            (api.gss_delete_sec_context)(&mut 0, &mut context, null_mut());
            api.take(reply)
        };
        outcome?;
        let mut full = Buffer::EMPTY;
        let mut local = Buffer::EMPTY;
        // SAFETY: the name is valid after a complete exchange. A call that fails leaves its buffer empty.
        let (principal, local_name) = unsafe {
            (api.gss_display_name)(&mut 0, client.handle, &mut full, null_mut());
            (api.gss_localname)(&mut 0, client.handle, &KERBEROS, &mut local);
            (api.take(full), api.take(local))
        };
        if flags & ANONYMOUS_FLAG != 0 || principal.starts_with(b"WELLKNOWN/ANONYMOUS@") {
            bail!("the ticket is anonymous");
        }
        Ok(AcceptedClient {
            principal: String::from_utf8(principal)?,
            local_name: Some(String::from_utf8(local_name)?).filter(|name| !name.is_empty()),
            valid_for: Duration::from_secs(seconds.into()),
            reply,
        })
    }
}

/// Each function takes the place for a minor status first, and returns a major status.
macro_rules! functions {
    ($($name:ident($($argument:ty),*);)*) => {
        struct Api {
            $($name: unsafe extern "C" fn(*mut u32, $($argument),*) -> u32,)*
            _library: Library,
        }

        impl Api {
            fn load() -> Result<Self, libloading::Error> {
                // SAFETY: the signatures are those of `gssapi.h` and `gssapi_ext.h`, and the
                // library lives as long as the pointers into it.
                unsafe {
                    let library = Library::new(LIBRARY)?;
                    Ok(Self {
                        $($name: *library.get(stringify!($name))?,)*
                        _library: library,
                    })
                }
            }
        }
    };
}

functions! {
    gss_import_name(*const Buffer, *const Oid, *mut Handle);
    gss_acquire_cred_from(
        Handle, u32, *const OidSet, c_int, *const Store, *mut Handle, *mut *mut OidSet, *mut u32
    );
    gss_accept_sec_context(
        *mut Handle, Handle, *const Buffer, *const c_void, *mut Handle, *mut *mut Oid, *mut Buffer,
        *mut u32, *mut u32, *mut Handle
    );
    gss_display_name(Handle, *mut Buffer, *mut *mut Oid);
    gss_localname(Handle, *const Oid, *mut Buffer);
    gss_display_status(u32, c_int, *const Oid, *mut u32, *mut Buffer);
    gss_delete_sec_context(*mut Handle, *mut Buffer);
    gss_release_buffer(*mut Buffer);
    gss_release_cred(*mut Handle);
    gss_release_name(*mut Handle);
}

impl Api {
    fn call(&self, function: impl FnOnce(&mut u32) -> u32) -> anyhow::Result<()> {
        let mut minor = 0;
        let (code, kind) = match function(&mut minor) {
            COMPLETE => return Ok(()),
            CONTINUE_NEEDED => bail!("the first token has no Kerberos ticket"),
            major if minor == 0 => (major, MAJOR_CODE),
            _ => (minor, MINOR_CODE),
        };
        let mut text = Buffer::EMPTY;
        // SAFETY: all pointers are to live values, and the mechanism is optional.
        let text = unsafe {
            (self.gss_display_status)(&mut 0, code, kind, null(), &mut 0, &mut text);
            self.take(text)
        };
        bail!("{}", String::from_utf8_lossy(&text))
    }

    /// Copies a buffer, and frees it.
    ///
    /// # Safety
    /// It is [`Buffer::EMPTY`], or an output of the library.
    unsafe fn take(&self, mut buffer: Buffer) -> Vec<u8> {
        if buffer.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library has allocated a buffer of this length.
        unsafe {
            let bytes = std::slice::from_raw_parts(buffer.value, buffer.length).to_vec();
            (self.gss_release_buffer)(&mut 0, &mut buffer);
            bytes
        }
    }
}

type Handle = *mut c_void;
type Release = unsafe extern "C" fn(*mut u32, *mut Handle) -> u32;

/// A name or a credential of the library.
struct OwnedHandle {
    handle: Handle,
    release: Release,
}

impl OwnedHandle {
    const fn new(release: Release) -> Self {
        let handle = null_mut();
        Self { handle, release }
    }
}

impl Drop for OwnedHandle {
    fn drop(&mut self) {
        if !self.handle.is_null() {
            // SAFETY: the library has made the handle, and nothing else releases it.
            unsafe { (self.release)(&mut 0, &mut self.handle) };
        }
    }
}

#[repr(C)]
struct Buffer {
    length: usize,
    value: *const u8,
}

impl Buffer {
    const EMPTY: Self = Self {
        length: 0,
        value: null(),
    };

    const fn of(bytes: &[u8]) -> Self {
        Self {
            length: bytes.len(),
            value: bytes.as_ptr(),
        }
    }
}

#[repr(C)]
struct Oid {
    length: u32,
    elements: *const u8,
}

impl Oid {
    #[expect(clippy::cast_possible_truncation, reason = "an OID has a few bytes")]
    const fn of(encoded: &'static [u8]) -> Self {
        Self {
            length: encoded.len() as u32,
            elements: encoded.as_ptr(),
        }
    }
}

#[repr(C)]
struct OidSet {
    count: usize,
    elements: *const Oid,
}

/// Pairs of a key and a value.
#[repr(C)]
struct Store {
    count: u32,
    elements: *const [*const c_char; 2],
}
