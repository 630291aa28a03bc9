//! The memory that the handles of an instance keep in the host.

use std::any::Any;

use wasmtime::component::ResourceTable;
use wasmtime_wasi_http::FieldMap;
use wasmtime_wasi_http::p2::bindings::http::types::{Method, Scheme};
use wasmtime_wasi_http::p2::types::{
    HostFutureIncomingResponse, HostIncomingResponse, HostOutgoingRequest, HostOutgoingResponse,
};

use super::memory::Reservation;
use super::outgoing::WRITE_BYTES;
use crate::request::failure::{Failure, Reason};

/// Maximum size of a set of headers, and of the method and URL of an outgoing request.
pub(super) const MAX_HEADER_BYTES: usize = 32 << 10;

/// Maximum size of a request or response in the host: its first line, headers, trailers, and the
/// buffer of its body.
pub(super) const MESSAGE_BYTES: usize = 3 * MAX_HEADER_BYTES + 2 * WRITE_BYTES;

/// Counts the handles of an instance towards its app's memory. The reservation never shrinks.
pub(super) struct HandleMemory {
    reservation: Reservation,
    exceeded: Option<Failure>,
}

impl HandleMemory {
    pub(super) fn new(reservation: Reservation) -> Self {
        Self { reservation, exceeded: None }
    }

    /// Reserves memory for the handles, and for `other` bytes. This runs before each call of the
    /// host, where it can't end the instance: [`Self::check`] does that.
    pub(super) fn update(&mut self, table: &mut ResourceTable, other: usize) {
        let bytes = table.iter_mut().try_fold(other, |sum, handle| Ok(sum + bytes_of(handle)?));
        let grow = |bytes: usize| self.reservation.grow((bytes as u64).saturating_sub(self.reservation.bytes()));
        if let Err(failure) = bytes.and_then(grow) {
            self.exceeded = Some(failure);
        }
    }

    pub(super) fn check(&self) -> Result<(), Failure> {
        self.exceeded.clone().map_or(Ok(()), Err)
    }
}

/// The size to which a handle can grow; 0 for small ones, whose number is limited.
fn bytes_of(handle: &(dyn Any + Send)) -> Result<usize, Failure> {
    if let Some(request) = handle.downcast_ref::<HostOutgoingRequest>() {
        return check_first_line(request).map(|()| MESSAGE_BYTES);
    }
    let is_message = handle.is::<HostOutgoingResponse>()
        || handle.is::<HostFutureIncomingResponse>()
        || handle.is::<HostIncomingResponse>();
    Ok(match (is_message, handle.is::<FieldMap>()) {
        (true, _) => MESSAGE_BYTES,
        (_, true) => MAX_HEADER_BYTES,
        _ => 0,
    })
}

fn check_first_line(request: &HostOutgoingRequest) -> Result<(), Failure> {
    let method = if let Method::Other(name) = &request.method { Some(name) } else { None };
    let scheme = if let Some(Scheme::Other(name)) = &request.scheme { Some(name) } else { None };
    let texts = [method, scheme, request.authority.as_ref(), request.path_with_query.as_ref()];
    if texts.into_iter().flatten().map(String::len).sum::<usize>() > MAX_HEADER_BYTES {
        return Err(Failure::new(Reason::Limit, "the method and URL of an outgoing request have more than 32 KiB"));
    }
    Ok(())
}
