import KVBase
import KVCommand
import KVProtocol1
import KVWire

extension FuzzTarget {
  /// The translations of the frames that a protocol 1 client sends.
  static let protocol1: [FuzzTarget] = [
    FuzzTarget(
      name: "protocol 1 hello",
      seeds: {
        helloSamples().map { hello in
          var current = ByteWriter()
          var translated = ByteWriter()
          hello.encode(into: &current)
          Protocol1Handshake.encode(.hello, current.take(), into: &translated)
          return translated.bytes
        }
      },
      run: { bytes in
        guard let hello = Protocol1Handshake.translate(hello: bytes) else { return false }
        require((try? Hello(decoding: hello)) != nil, "\(bytes.hexadecimal) became invalid")
        return true
      }),
    FuzzTarget(
      name: "protocol 1 request",
      seeds: {
        requestSamples().compactMap { request in
          var writer = ByteWriter()
          request.encode(into: &writer)
          return translate(Bytes(writer.bytes)) == nil ? nil : writer.bytes
        }
      },
      run: { bytes in
        guard let request = translate(bytes) else { return false }
        require(request.epoch == nil, "\(bytes.hexadecimal) kept its epoch")
        return true
      }),
  ]

  private static let protocol1Map = mapSamples().last ?? .empty

  private static func translate(_ bytes: Bytes) -> Request? {
    try? Request(decoding: Protocol1Request.translate(bytes, map: protocol1Map).get())
  }
}
