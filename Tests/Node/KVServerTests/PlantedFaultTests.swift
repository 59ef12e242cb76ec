import KVBase
import KVNodeContract
import KVRocks
import Testing

@testable import KVServer

@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  @Test(arguments: [nil, CompactionFault.mergesNearReserve])
  func readsCauseAMergeNearTheReserve(fault: CompactionFault?) {
    var schedule = CompactionSchedule()
    var usage = DiskUsage()
    usage.freeBytes = 3 << 29
    let job = FaultPlanting.with(fault: fault) {
      schedule.next(
        requested: nil, usage, load: 900, isChangingMembers: false, reserveBytes: 1 << 30,
        now: .zero)
    }
    guard case .pass(let scope) = job else {
      Issue.record("the job is \(String(describing: job))")
      return
    }
    #expect(scope.merges == (fault != nil))
  }
}
