import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import KVWire

/// Delivers the prepare and the finish of a committed run to a participant again. The participant
/// then holds a second copy of its part, which the second finish names but must not write.
///
/// An unreliable link can do the same, but it rarely repeats both frames, in this order, with a
/// read in between.
struct RepeatedRuns {
  private struct Part: Hashable {
    let run: RunID
    let group: GroupID
  }

  /// The frames with the prepares that have not been followed by a finish yet.
  private var prepares: [Part: Frame] = [:]

  /// Returns the frames to deliver again on the same connection, with their delays in nanoseconds.
  mutating func repetitions(after frame: Frame, _ random: inout SeededRandom) -> [(Frame, UInt64)] {
    var repetitions: [(Frame, UInt64)] = []
    var reader = ByteReader(frame.payload)
    var envelope: PeerEnvelope?
    while reader.remaining > 0, let payload = try? PeerPayload(from: &reader, after: &envelope) {
      guard case .saga(let post) = payload, post.kind == .transaction,
        let message = try? TwoPhaseMessage(decoding: post.entry)
      else { continue }
      let part = Part(run: message.run, group: post.group)
      if case .prepare = message.step { prepares[part] = frame }
      guard case .finish(let commit) = message.step,
        let prepare: Frame = prepares.removeValue(forKey: part), commit != nil,
        random.chance(1, in: 8)
      else { continue }
      let delay: UInt64 = 20_000_000 + random.below(30_000_000)
      repetitions += [(prepare, delay), (frame, delay + 20_000_000 + random.below(80_000_000))]
    }
    return repetitions
  }
}
