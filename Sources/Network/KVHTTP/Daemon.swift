internal import CMicroHTTPD
internal import Glibc

/// A libmicrohttpd daemon, which parses requests and frames responses on socket pairs.
///
/// The daemon has no thread. It works and calls back only inside `run` and `stop`, and the server's
/// event loop thread makes every call, including the one that resumes a connection.
@safe
final class Daemon {
  /// The library's connection, during one request. The library frees a connection only while it is
  /// not suspended, so this value may outlive a callback only from `suspend` until `resume`.
  @safe struct Request {
    fileprivate let raw: OpaquePointer
    let method: String
    /// The path without the query, still percent-encoded.
    let path: String

    var hasBody: Bool {
      header("Transfer-Encoding") != nil
        || header("Content-Length")?.contains { $0 != "0" } ?? false
    }

    var authorization: String? { header("Authorization") }

    private func header(_ name: String) -> String? {
      unsafe MHD_lookup_connection_value(raw, kv_mhd_header, name).map {
        unsafe String(cString: $0)
      }
    }

    func suspend() { unsafe MHD_suspend_connection(raw) }
    func resume() { unsafe MHD_resume_connection(raw) }

    /// Copies `response` into the library. Returns false if the library rejects it.
    func respond(_ response: HTTPResponse) -> Bool {
      let created = unsafe response.body.withUnsafeBytes {
        unsafe MHD_create_response_from_buffer(
          $0.count, UnsafeMutableRawPointer(mutating: $0.baseAddress), kv_mhd_copy)
      }
      guard let created = unsafe created else { return false }
      defer { unsafe MHD_destroy_response(created) }
      for (name, value) in response.headers {
        guard unsafe MHD_add_response_header(created, name, value) == kv_mhd_yes else {
          return false
        }
      }
      return unsafe MHD_queue_response(raw, response.status, created) == kv_mhd_yes
    }
  }

  private var raw: OpaquePointer?
  /// The sessions, by the descriptor that the library owns. An entry may outlive its descriptor,
  /// and is replaced if the number is reused.
  private var sessions: [Int32: HTTPSession] = [:]

  /// Returns `nil` if the process is out of memory or file descriptors. The caller must call `stop`
  /// before it releases the daemon.
  init?(connectionBytes: Int) {
    unsafe raw = nil
    unsafe raw = kv_mhd_start(
      { context, connection, path, method, _, _, uploaded, _ in
        guard let connection = unsafe connection, let path = unsafe path,
          let method = unsafe method, unsafe uploaded?.pointee == 0,
          let session = unsafe Daemon.session(context, connection)
        else { return kv_mhd_no }
        let request = unsafe Request(
          raw: connection, method: String(cString: method), path: String(cString: path))
        return session.advance(request) ? kv_mhd_yes : kv_mhd_no
      },
      { context, connection, _, _ in unsafe Daemon.session(context, connection)?.requestEnded() },
      Unmanaged.passUnretained(self).toOpaque(), connectionBytes)
    if unsafe raw == nil { return nil }
  }

  private static func session(
    _ context: UnsafeMutableRawPointer?, _ connection: OpaquePointer?
  ) -> HTTPSession? {
    guard let context = unsafe context else { return nil }
    let daemon = unsafe Unmanaged<Daemon>.fromOpaque(context).takeUnretainedValue()
    return daemon.sessions[unsafe kv_mhd_descriptor(connection)]
  }

  /// Gives the library one end of a new socket pair and returns the other end, or `nil` on failure.
  func attach(_ session: HTTPSession) -> PlaintextSocket? {
    var pair: [Int32] = [-1, -1]
    let type = SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue
    guard unsafe socketpair(AF_UNIX, Int32(type), 0, &pair) == 0 else { return nil }
    let socket = PlaintextSocket(pair[0])
    var address = sockaddr()
    address.sa_family = sa_family_t(AF_UNIX)
    // The library closes its descriptor in every case, even if this call fails.
    let added = unsafe MHD_add_connection(
      raw, pair[1], &address, socklen_t(MemoryLayout<sockaddr>.size))
    guard added == kv_mhd_yes else { return nil }
    sessions[pair[1]] = session
    return socket
  }

  /// Ends the callbacks for `session`. Requests that the library has already read are dropped.
  func detach(_ session: HTTPSession) {
    if let at = sessions.firstIndex(where: { $0.value === session }) { sessions.remove(at: at) }
  }

  /// Lets the library take one step on each connection without blocking. Returns true if it has
  /// more work that needs no further input.
  @discardableResult func run() -> Bool {
    guard let raw = unsafe raw else { return false }
    unsafe MHD_run(raw)
    var milliseconds: UInt64 = 0
    return unsafe MHD_get_timeout(raw, &milliseconds) == kv_mhd_yes && milliseconds == 0
  }

  /// Every suspended request must have been resumed, or the library aborts the process.
  func stop() {
    unsafe MHD_stop_daemon(raw)
    unsafe raw = nil
  }
}
