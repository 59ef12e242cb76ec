import TestSupport
import Testing

@testable import JepsenNetwork

@Suite(.ownProcess) struct DatagramTests {
  private let network: Network
  /// Both sends to the proxy and serves as its target.
  private let socket: TestSocket
  private let port: UInt16

  init() throws {
    network = try Network(isFramed: true)
    socket = TestSocket(adopting: try #require(Descriptor.bindDatagrams(to: 0)))
    let target = try #require(Descriptor.addresses(of: socket.descriptor)).localPort
    port = try network.openLink(from: .node(1), to: .node(2), target: target)
  }

  private var counters: LinkCounters { network.counters(from: .node(1), to: .node(2)) }

  private func send(_ bytes: [UInt8], under change: (inout LinkRule) -> Void = { _ in }) {
    var rule = LinkRule()
    change(&rule)
    network.set(rule, from: .node(1), to: .node(2))
    #expect(Descriptor.send(socket.descriptor, datagram: bytes, to: port))
  }

  private func receive() throws -> [UInt8] {
    try #require(socket.hasNews(within: Int32(TestSocket.timeoutSeconds) * 1000))
    return try socket.receive()
  }

  @Test func aCutPermanentlyDropsDatagramsInItsDirection() throws {
    network.set(.cut, from: .node(2), to: .node(1))
    send([1])
    #expect(try receive() == [1])
    send([2]) { $0.isCut = true }
    #expect(eventually { counters.droppedDatagrams == 1 })
    send([3])
    #expect(try receive() == [3])
    #expect(counters.forwardedDatagrams == 2 && counters.forwardedBytes == 0)
  }

  @Test func datagramsAreDelayed() throws {
    let began = ContinuousClock.now
    send([1]) { $0.delayNanoseconds = 30_000_000 }
    #expect(try receive() == [1])
    #expect(ContinuousClock.now - began >= .milliseconds(30))
  }

  @Test func datagramsAreDuplicatedAndCorrupted() throws {
    send([1]) { $0.duplicatePerThousand = 1000 }
    #expect(try receive() + receive() == [1, 1])
    send([0]) { $0.flipPerThousand = 1000 }
    #expect(try receive().map(\.nonzeroBitCount) == [1])
  }

  @Test func aThrottleDropsDatagramsAboveItsRate() {
    send([1, 2, 3]) { $0.bytesPerSecond = 20 }
    #expect(eventually { counters.droppedDatagrams == 1 })
  }
}
