/// Decides in near-linear time whether the history of one register is linearizable, provided that
/// each value is written only once. Uses the zone algorithm of Gibbons and Korach ("Testing shared
/// memories", 1997), extended to handle unknown outcomes, successful compare-and-sets (which link
/// values into chains) and failed compare-and-sets ("mismatches").
///
/// The result is `linearizable` only if a concrete order was built and replayed against the
/// history. It is `violated` only if a condition fails that every linearization must satisfy.
///
/// The correctness argument is in the comments of `ZoneChains`, `ZoneBlocks` and `ZoneMismatches`,
/// in that order. Operation `a` is "before" `b` if `a.end < b.start`, and an order "respects time"
/// if it keeps all such pairs. The initial value is written at `-∞`. An operation with an unknown
/// outcome ends at `∞` and may be omitted. A "mismatch" on `e` is a failed cas that expected `e`.
/// The first two types ignore mismatches.
enum RegisterZones {
  enum Decision: Hashable, Sendable {
    case linearizable
    /// The history is not linearizable. `steps` holds the indexes of the operations that contradict
    /// each other.
    case violated(steps: [Int])
    /// This algorithm cannot decide the history, so the caller must run a search. The string gives
    /// the reason.
    case notApplicable(String)
  }

  static func decide(_ steps: [LinearizabilityStep], initial: Int64 = 0) -> Decision {
    do throws(ZoneEnd) {
      try run(steps, initial: initial)
      return .linearizable
    } catch {
      switch error {
      case .violated(let contradiction): return .violated(steps: contradiction.positions)
      case .notApplicable(let why): return .notApplicable(why)
      }
    }
  }

  /// Returns the contradiction that makes the history non-linearizable, or `nil` if none was found.
  static func contradiction(
    _ steps: [LinearizabilityStep], initial: Int64 = 0
  ) -> ZoneContradiction? {
    do throws(ZoneEnd) {
      try run(steps, initial: initial)
      return nil
    } catch {
      if case .violated(let contradiction) = error { return contradiction }
      return nil
    }
  }

  private static func run(
    _ steps: [LinearizabilityStep], initial: Int64
  ) throws(ZoneEnd) {
    let history = try ZoneHistory(steps, initial: initial)
    let chains = try ZoneChains(history)
    let blocks = try ZoneBlocks(history, chains)
    let mismatches = try ZoneMismatches(history, chains, blocks)
    let forward = blocks.forward()
    if let (one, other) = blocks.contradiction(forward: forward) {
      throw .violated(ZoneProof(history, chains).contradiction(one, other))
    }
    let byStart = history.byStart
    for prefersAfter in mismatches.areAnyOpen ? [false, true] : [false] {
      var adjusted = blocks
      var mismatches = mismatches
      if let (position, around) = mismatches.choose(
        history, &adjusted, forward: forward, prefersAfter: prefersAfter)
      {
        throw .violated(ZoneProof(history, chains).squeezed(position, between: around))
      }
      for early in mismatches.areAnyWaiting ? ZoneSchedule.Early.allCases : [.none] {
        let schedule = ZoneSchedule(history, chains, adjusted, mismatches, early)
        if let certificate = ZoneCertificate(history, chains, schedule, byStart: byStart),
          ZoneCertificate.explains(steps, order: certificate.order, initial: initial)
        {
          return
        }
        if let stuck = schedule.stuckBlock,
          let contradiction = ZoneProof(history, chains).unfollowed(
            Int(mismatches.waitingMismatch[stuck]), blocks)
        {
          throw .violated(contradiction)
        }
      }
    }
    throw .notApplicable(
      "inconclusive: the zone algorithm found no linearization that explains every failed "
        + "compare-and-set, so a full search is needed")
  }
}
