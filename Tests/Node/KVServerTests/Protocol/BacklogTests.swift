import KVBase
import KVWire
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct BacklogTests {
  /// The node pauses the connection after each portion, so this fails if it does not resume.
  @Test(.fullOnly) func everyRequestOfABacklogIsAnsweredOnce() throws {
    try NodeSocket.withNode { port in
      let socket = try NodeSocket(port: port)
      #expect(try socket.exchange(.hello, LiveNode.hello).type == .hello)
      var writer = ByteWriter()
      Request(.health).encode(into: &writer)
      let request = writer.take()
      // Even without their frame headers, the requests fill several portions.
      let streams = 1...UInt32(2 * ServerLimits.clientReadBytes.upperBound / request.count)
      for _ in 1...2 {
        try socket.write(streams.map { Frame(type: .request, stream: $0, payload: request) })
        var answered: [UInt32] = []
        while answered.count < streams.count {
          let frame = try socket.nextFrame()
          if frame.type == .response { answered.append(frame.stream) }
        }
        #expect(answered.elementsEqual(streams))
      }
    }
  }
}
