internal import KVBase
internal import KVNodeContract
internal import KVWire

extension Request {
  /// Decodes the payload of a REQUEST frame. An error is the reply to that request, and does not
  /// affect other requests on the connection.
  init(framePayload payload: Bytes) throws(Failure) {
    do throws(WireError) {
      try self.init(decoding: payload)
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
