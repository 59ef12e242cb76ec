internal import KVBase
internal import KVNodeContract
internal import KVWire

extension Request {
  /// Decodes the payload of a REQUEST frame. An error is the reply to that request, and does not
  /// affect other requests on the connection. `waited` is subtracted from the deadline.
  init(framePayload payload: Bytes, waited: TimeAmount) throws(Failure) {
    do throws(WireError) {
      try self.init(decoding: payload)
      if waited > .zero, let left = deadline {
        deadline = TimeAmount(nanoseconds: left.nanoseconds - min(left, waited).nanoseconds)
      }
    } catch {
      var reader = ByteReader(payload)
      if let method = try? reader.read(UInt16.self), Method(rawValue: method) == nil {
        throw Failure(
          .unimplemented, .none, notStarted: true,
          "unknown method 0x\(String(method, radix: 16)): this node may be older than the client")
      }
      throw Refusals.malformed("cannot decode the request: \(error)")
    }
  }
}
