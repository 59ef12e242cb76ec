import KVBase
import KVClientCore
import KVCommand
import KVEtcdWire
import KVFrontEnd
import TestSupport
import Testing

@testable import KVEtcd

/// Each rule holds without its fault, and is broken with it.
@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  private let keyspace = ServedKeyspace(name: "etcd", frontEnd: FrontEnd())

  private func respond(with outcome: Outcome) {
    if case .applied(.history(let reply), let receipt) = outcome {
      _ = keyspace.header(for: reply, receipt)
    }
  }

  private func refuses(_ outcome: Outcome, with fault: EtcdFault?) -> Bool {
    FaultPlanting.with(fault: fault) { keyspace.returned.mark.isAhead(of: outcome) }
  }

  @Test(arguments: [nil, EtcdFault.serializableReadGoesBack])
  func aReadGoesBack(fault: EtcdFault?) {
    // Replies can arrive out of order.
    for revision: Revision in [7, 6] { respond(with: replica(at: revision)) }
    #expect(refuses(replica(at: 6), with: fault) == (fault == nil))
  }

  @Test(arguments: [nil, EtcdFault.compactionForgotten])
  func aReadPrecedesACompaction(fault: EtcdFault?) {
    respond(with: replica(at: 7, floor: 7))
    #expect(refuses(replica(at: 7), with: fault) == (fault == nil))
  }

  @Test(arguments: [nil, EtcdFault.watchedRevisionForgotten])
  func aReadPrecedesAnEvent(fault: EtcdFault?) {
    FaultPlanting.with(fault: fault) { _ = keyspace.header(at: 7) }
    #expect(refuses(replica(at: 6), with: nil) == (fault == nil))
  }
}

@Suite(.ownProcess, .enabled(if: FaultPlanting.isAvailable)) struct PlantedStreamFaultTests {
  @Test func aSilentStreamOutlastsTheLeader() async throws {
    let etcd = try await EtcdFixture()
    let faulty = try etcd.open(.watch, requiresLeader: true, fault: .silentStreamUnmonitored)
    let control = try etcd.open(.watch, requiresLeader: true)
    await etcd.synchronize()
    etcd.frontEnd.update(hasMajority: false)
    await #expect(throws: EtcdError.noLeader) { try await control.next() }
    await etcd.synchronize()
    #expect(faulty.isSilent)
  }
}
