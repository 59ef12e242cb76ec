internal import CNGHTTP2
internal import KVBase
internal import KVWire

/// The server side of an nghttp2 session. It performs no I/O, and calls its owner only inside
/// `receive` and `nextOutput`, which must not be nested. The other methods queue frames.
@safe
final class HTTP2Session {
  /// The payload of the ping that follows a shutdown notice.
  private static let noticePing = Array("shutdown".utf8)

  private var raw: OpaquePointer?

  /// Returns `nil` if the process is out of memory. The owner must outlive the session.
  init?(owner: GRPCConnection) {
    unsafe raw = nil
    var callbacks: OpaquePointer? = nil
    var options: OpaquePointer? = nil
    defer {
      unsafe nghttp2_session_callbacks_del(callbacks)
      unsafe nghttp2_option_del(options)
    }
    guard unsafe nghttp2_session_callbacks_new(&callbacks) == 0,
      unsafe nghttp2_option_new(&options) == 0
    else { return nil }
    unsafe Self.register(callbacks)
    unsafe nghttp2_option_set_no_auto_window_update(options, 1)
    unsafe nghttp2_option_set_no_closed_streams(options, 1)
    // The library would reject the `:authority` of etcd's client 3.5.0, which is a list of URLs.
    // `GRPCPort` checks the headers that matter, and no request is forwarded as HTTP.
    unsafe nghttp2_option_set_no_http_messaging(options, 1)
    // This is the default. Setting it makes a library without the limit fail to link.
    unsafe nghttp2_option_set_max_continuations(options, 8)
    unsafe nghttp2_option_set_stream_reset_rate_limit(
      options, 2 * UInt64(GRPCLimits.streamsPerConnection), GRPCLimits.resetsPerSecond)
    let settings = [
      (NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, GRPCLimits.streamsPerConnection),
      (NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, GRPCLimits.streamWindowBytes),
      (NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, UInt32(GRPCLimits.headerBytes)),
    ].map { nghttp2_settings_entry(settings_id: Int32($0.0.rawValue), value: $0.1) }
    let context = unsafe Unmanaged.passUnretained(owner).toOpaque()
    guard unsafe nghttp2_session_server_new2(&raw, callbacks, context, options) == 0,
      unsafe nghttp2_submit_settings(raw, 0, settings, settings.count) == 0,
      unsafe nghttp2_session_set_local_window_size(raw, 0, 0, GRPCLimits.connectionWindowBytes) == 0
    else { return nil }
  }

  deinit { unsafe nghttp2_session_del(raw) }

  private static func owner(_ context: UnsafeMutableRawPointer?) -> GRPCConnection? {
    guard let context = unsafe context else { return nil }
    return unsafe Unmanaged<GRPCConnection>.fromOpaque(context).takeUnretainedValue()
  }

  private static func register(_ all: OpaquePointer?) {
    unsafe nghttp2_session_callbacks_set_on_begin_headers_callback(all) { _, frame, context in
      guard let frame = unsafe frame, unsafe frame.pointee.headers.cat == NGHTTP2_HCAT_REQUEST
      else { return 0 }
      unsafe HTTP2Session.owner(context)?.streamOpened(frame.pointee.hd.stream_id)
      return 0
    }
    unsafe nghttp2_session_callbacks_set_on_header_callback(all) {
      _, _, name, nameBytes, value, valueBytes, _, context in
      unsafe HTTP2Session.owner(context)?.opening?.headers.add(
        name: UnsafeRawBufferPointer(start: name, count: nameBytes),
        value: UnsafeRawBufferPointer(start: value, count: valueBytes))
      return 0
    }
    unsafe nghttp2_session_callbacks_set_on_frame_recv_callback(all) { _, frame, context in
      guard let head = unsafe frame?.pointee.hd, let owner = unsafe HTTP2Session.owner(context)
      else { return 0 }
      if head.type == NGHTTP2_HEADERS.rawValue { owner.headersEnded(head.stream_id) }
      if head.endsStream { owner.calls[head.stream_id]?.inputEnded() }
      if head.type == NGHTTP2_PING.rawValue, UInt32(head.flags) & NGHTTP2_FLAG_ACK.rawValue != 0,
        let payload = unsafe frame?.pointee.ping.opaque_data,
        unsafe withUnsafeBytes(of: payload, { unsafe $0.elementsEqual(HTTP2Session.noticePing) })
      {
        owner.completeShutdown()
      }
      return 0
    }
    unsafe nghttp2_session_callbacks_set_on_data_chunk_recv_callback(all) {
      session, _, stream, data, count, context in
      unsafe HTTP2Session.owner(context)?.calls[stream]?.receive(
        UnsafeRawBufferPointer(start: data, count: count))
      // Only the stream's window is withheld, so that a paused call cannot block the others.
      return unsafe nghttp2_session_consume_connection(session, count)
    }
    unsafe nghttp2_session_callbacks_set_on_frame_send_callback(all) { session, frame, context in
      guard let head = unsafe frame?.pointee.hd else { return 0 }
      if head.type == NGHTTP2_GOAWAY.rawValue, unsafe frame?.pointee.goaway.error_code != 0 {
        unsafe HTTP2Session.owner(context)?.hasFailed = true
      }
      // The library sends pings first, so this one cannot be queued together with the notice.
      if head.type == NGHTTP2_GOAWAY.rawValue, unsafe frame?.pointee.goaway.last_stream_id == .max {
        return unsafe nghttp2_submit_ping(session, 0, HTTP2Session.noticePing)
      }
      // A response can end before its request (RFC 9113, section 8.1).
      guard head.endsStream,
        unsafe nghttp2_session_get_stream_remote_close(session, head.stream_id) == 0
      else { return 0 }
      return unsafe nghttp2_submit_rst_stream(session, 0, head.stream_id, NGHTTP2_NO_ERROR.rawValue)
    }
    unsafe nghttp2_session_callbacks_set_on_stream_close_callback(all) { _, stream, _, context in
      unsafe HTTP2Session.owner(context)?.streamClosed(stream)
      return 0
    }
  }

  /// Returns false after a fatal error.
  func receive(_ bytes: Bytes) -> Bool {
    unsafe bytes.withUnsafeBytes {
      unsafe nghttp2_session_mem_recv(
        raw, $0.baseAddress?.assumingMemoryBound(to: UInt8.self), $0.count) >= 0
    }
  }

  /// Returns the next bytes to send, which may be none, or `nil` after a fatal error. They are
  /// valid until the next call.
  func nextOutput() -> UnsafeRawBufferPointer? {
    var start: UnsafePointer<UInt8>? = nil
    let count = unsafe nghttp2_session_mem_send(raw, &start)
    guard count >= 0 else { return nil }
    return unsafe UnsafeRawBufferPointer(start: start, count: count)
  }

  var hasEnded: Bool {
    unsafe nghttp2_session_want_read(raw) == 0 && nghttp2_session_want_write(raw) == 0
  }

  /// Starts a response, whose body comes from `GRPCCall.moveOutput`.
  func respond(on stream: Int32) {
    _ = unsafe kv_h2_respond(raw, stream) { _, stream, target, capacity, flags, _, context in
      guard let call = unsafe HTTP2Session.owner(context)?.calls[stream] else {
        return Int(NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue)
      }
      let (count, isLast) = unsafe call.moveOutput(
        into: UnsafeMutableRawBufferPointer(start: target, count: capacity))
      guard isLast else { return count > 0 ? count : Int(NGHTTP2_ERR_DEFERRED.rawValue) }
      unsafe flags?.pointee =
        NGHTTP2_DATA_FLAG_EOF.rawValue | NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue
      return count
    }
  }

  func resumeResponse(on stream: Int32) { unsafe nghttp2_session_resume_data(raw, stream) }

  /// Sends the status as a whole response with `httpStatus`, or as trailers if that is `nil`.
  func finish(_ stream: Int32, _ status: GRPCStatus, httpStatus: String?) {
    var message = ""
    let text = status.message.utf8.prefix(GRPCLimits.statusBytes)
    for (at, byte) in text.enumerated() {
      let isInnerSpace = byte == 0x20 && at > 0 && at < text.count - 1
      let isPlain = isInnerSpace || (0x21...0x7E).contains(byte) && byte != UInt8(ascii: "%")
      message += isPlain ? String(Unicode.Scalar(byte)) : "%" + Bytes([byte]).hexadecimal
    }
    _ = unsafe kv_h2_finish(raw, stream, httpStatus, String(status.code.rawValue), message)
  }

  /// Lets the client send `count` more bytes.
  func consume(_ count: Int, on stream: Int32) {
    unsafe nghttp2_session_consume_stream(raw, stream, count)
  }

  func reset(_ stream: Int32) {
    unsafe nghttp2_submit_rst_stream(raw, 0, stream, NGHTTP2_CANCEL.rawValue)
  }

  /// Tells the client that the call has had no effect, so that it repeats even a write.
  func refuse(_ stream: Int32) {
    unsafe nghttp2_submit_rst_stream(raw, 0, stream, NGHTTP2_REFUSED_STREAM.rawValue)
  }

  func ping() { unsafe nghttp2_submit_ping(raw, 0, nil) }

  /// Sends a GOAWAY that excludes no stream, and then a ping (RFC 9113, section 6.8). The client
  /// has stopped opening streams by the time it acknowledges the ping.
  func announceShutdown() { unsafe nghttp2_submit_shutdown_notice(raw) }

  /// Tells the client that later streams are not processed, so that it can retry them elsewhere.
  func goAway() {
    unsafe nghttp2_submit_goaway(
      raw, 0, nghttp2_session_get_last_proc_stream_id(raw), NGHTTP2_NO_ERROR.rawValue, nil, 0)
  }
}

extension nghttp2_frame_hd {
  fileprivate var endsStream: Bool {
    (type == NGHTTP2_DATA.rawValue || type == NGHTTP2_HEADERS.rawValue)
      && UInt32(flags) & NGHTTP2_FLAG_END_STREAM.rawValue != 0
  }
}
