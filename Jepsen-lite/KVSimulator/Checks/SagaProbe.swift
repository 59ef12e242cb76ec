import KVBase
import KVCommand
import KVSaga

/// A saga whose compensation has a known result, even if a client overwrites its key meanwhile.
///
/// The saga's key is its ID, so no other saga uses the key. It adds -10, then adds -20 with a
/// custom compensation of +15, and then fails. A client may put `foreignValue` once, at any time.
enum SagaProbe {
  static let prefix = "probe/"
  static let foreignValue = "1000"

  static func plan(_ id: String, createdMilliseconds: UInt64) -> SagaPlan {
    var steps = [.add(delta: -10), .add(delta: -20), KeyMutation.add(delta: 1, minimum: 2000)].map {
      SagaOperation(.default, Bytes(id), $0, role: .compensatable)
    }
    steps[1].compensation = .mutation(.add(delta: 15))
    // The retries leave time for the client's put.
    steps[2].retries = 2
    return SagaPlan(createdMilliseconds: createdMilliseconds, title: "probe", steps: steps)
  }

  /// Checks the final value of an ended probe's key against the saga's record.
  static func problem(with record: SagaRecord, value: String?) -> String? {
    let hasCustom = record.events.contains { $0.kind == .undone && $0.step == 1 }
    let allowed: [String?] =
      switch (hasCustom, record.isLeftInPlace(0)) {
      case (false, false): [nil, "1000"]
      case (false, true): ["1000"]
      case (true, false): ["-5", "995", "1000"]
      case (true, true): ["995", "1000", "1015"]
      }
    guard !allowed.contains(value) else { return nil }
    return "saga \(record.id) left the value \(value ?? "(absent)"), which does not match its "
      + "history: \(record.events.map { "\($0.kind) \($0.step)" }.joined(separator: ", "))"
  }
}
