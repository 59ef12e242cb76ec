import KVBase
import KVClientCore
import KVCommand
import KVSaga

/// Sagas that start just before the cluster loses its majority. Each step adds 1 to a key of its
/// own. The sagas that the recovery reports are requested again, and no step may run twice.
///
/// Any other saga may have left no trace of its ID on the survivors, and is not repeated.
struct InterruptedSagas {
  private static let steps = 3

  private var ids: [String]
  private let createdMilliseconds: UInt64
  private var read: (call: CallID, key: Bytes)?
  private var reads = 0

  init(at time: UInt64, _ profile: SimulationProfile) {
    ids = (0..<4).map { "s/\(time)/\($0)" }
    createdMilliseconds = Workload.sagaCreation(time) + UInt64(profile.wallOffsetMilliseconds)
  }

  private static func keys(of id: String) -> [Bytes] { (0..<steps).map { Bytes("\(id)/\($0)") } }

  mutating func keep(_ reported: [Bytes]) { ids.removeAll { !reported.contains(Bytes($0)) } }

  func request(_ client: PolledClient, _ world: World) {
    let options = CallOptions(keyspace: KeyspaceDescriptor.sagas.name, timeout: .seconds(1))
    for id in ids {
      let steps = Self.keys(of: id).map {
        SagaOperation(.default, $0, .add(delta: 1), role: .compensatable)
      }
      let plan = SagaPlan(createdMilliseconds: createdMilliseconds, title: "", steps: steps)
      let start = SagaRequest.start(plan).encoded
      _ = client.call(.mutate(key: Bytes(id), .put(value: start)), options, in: world)
    }
  }

  /// Reads the sagas' keys in turn.
  mutating func check(_ client: PolledClient, _ world: World) {
    if let (call, key) = read {
      guard let outcome = client.takeOutcome(of: call) else { return }
      if case .record(let record?, _) = outcome, (DecimalText.parse(record.value) ?? 0) > 1 {
        world.violate(.sagas, "a saga's step on key \(key) ran again after a recovery")
      }
    }
    let keys = ids.flatMap(Self.keys)
    guard !keys.isEmpty, world.time < world.loadEnds else { return }
    let key = keys[reads % keys.count]
    reads += 1
    read = (client.call(.get(key: key), in: world), key)
  }
}
