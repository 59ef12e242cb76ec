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

    /// Returns the headers with lowercase names.
    func headers() -> [(name: String, value: String)] {
      var headers: [(name: String, value: String)] = []
      headers.reserveCapacity(8)
      unsafe withUnsafeMutablePointer(to: &headers) { list in
        _ = unsafe MHD_get_connection_values(
          raw, kv_mhd_header,
          { list, _, name, value in
            guard let list = unsafe list, let name = unsafe name, let value = unsafe value else {
              return kv_mhd_yes
            }
            unsafe list.assumingMemoryBound(to: [(name: String, value: String)].self).pointee
              .append((Daemon.headerName(name), Daemon.headerValue(value)))
            return kv_mhd_yes
          }, list)
      }
      return headers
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
  private var descriptors: [ObjectIdentifier: Int32] = [:]

  /// Returns `nil` if the process is out of memory or file descriptors. The caller must call `stop`
  /// before it releases the daemon.
  init?(connectionBytes: Int) {
    unsafe raw = nil
    unsafe raw = kv_mhd_start(
      { context, target, connection in
        guard let target = unsafe target else { return nil }
        unsafe Daemon.session(context, connection)?.requestBegan(target: Daemon.escaped(target))
        return nil
      },
      { context, connection, _, method, version, part, partBytes, _ in
        guard let connection = unsafe connection, let method = unsafe method,
          let version = unsafe version, let partBytes = unsafe partBytes,
          let session = unsafe Daemon.session(context, connection)
        else { return kv_mhd_no }
        if unsafe partBytes.pointee > 0 {
          let bytes = unsafe [UInt8](UnsafeRawBufferPointer(start: part, count: partBytes.pointee))
          unsafe partBytes.pointee = 0
          return session.receive(bodyPart: bytes) ? kv_mhd_yes : kv_mhd_no
        }
        let continues = unsafe session.advance(
          Request(raw: connection), method: String(cString: method),
          version: String(cString: version))
        return continues ? kv_mhd_yes : kv_mhd_no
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

  /// Percent-encodes the bytes outside ASCII, so that different targets yield different strings.
  private static func escaped(_ target: UnsafePointer<CChar>) -> String {
    let bytes = unsafe UnsafeRawBufferPointer(start: target, count: strlen(target))
    if unsafe bytes.allSatisfy({ $0 < 0x80 }) { return unsafe String(cString: target) }
    return unsafe bytes.map {
      $0 < 0x80 ? String(Unicode.Scalar($0)) : "%" + String($0, radix: 16, uppercase: true)
    }.joined()
  }

  private static func headerName(_ name: UnsafePointer<CChar>) -> String {
    let count = unsafe strlen(name)
    return unsafe String(unsafeUninitializedCapacity: count) { buffer in
      for at in 0..<count {
        let byte = unsafe UInt8(truncatingIfNeeded: name[at])
        unsafe buffer[at] = byte &- UInt8(ascii: "A") < 26 ? byte | 0x20 : byte
      }
      return count
    }
  }

  /// The library removes only the leading whitespace.
  private static func headerValue(_ value: UnsafePointer<CChar>) -> String {
    var count = unsafe strlen(value)
    while count > 0, unsafe value[count - 1] == 0x20 || value[count - 1] == 0x09 { count -= 1 }
    return unsafe String(
      decoding: UnsafeRawBufferPointer(start: value, count: count), as: UTF8.self)
  }

  static func reasonPhrase(_ status: UInt32) -> String {
    unsafe String(cString: MHD_get_reason_phrase_for(status))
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
    descriptors[ObjectIdentifier(session)] = pair[1]
    return socket
  }

  /// Ends the callbacks for `session`. Requests that the library has already read are dropped.
  func detach(_ session: HTTPSession) {
    guard let descriptor = descriptors.removeValue(forKey: ObjectIdentifier(session)) else {
      return
    }
    if sessions[descriptor] === session { sessions[descriptor] = nil }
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
