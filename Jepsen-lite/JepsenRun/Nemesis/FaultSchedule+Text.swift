internal import KVBase
internal import KVText

/// A fault in a schedule file, which has one fault per line and is written by hand or by a run.
///
///     # n3 is isolated for a minute, and n1 is killed during that time
///     at 10 s: cut n3 for 60 s
///     at 30 s: kill n1 for 5 s
///
/// Times are relative to the start of the load. A run writes the faults that it injected in the
/// same format, with explicit target nodes, so that they can be replayed.
struct ScheduledFault: Hashable, Sendable, CustomStringConvertible {
  var startMilliseconds: Int
  var lengthMilliseconds: Int
  var action: FaultAction
  /// Seed for the random choices made while the fault runs, if it makes any.
  var seed: UInt64 = 1

  var description: String {
    let seed = action.isRandomized ? " seed \(seed)" : ""
    return "at \(Self.time(startMilliseconds)): \(action.scheduleText) for "
      + Self.time(lengthMilliseconds) + seed
  }

  var plan: FaultPlan {
    FaultPlan(
      nemesis: String(action.scheduleText.prefix { $0 != " " }),
      startMilliseconds: startMilliseconds,
      lengthMilliseconds: lengthMilliseconds, action: action, seed: seed, hasGivenTargets: true)
  }

  var endMilliseconds: Int { startMilliseconds + lengthMilliseconds }

  /// Whether both faults may target the same node's process, or the same node's clock, at the same
  /// time. Membership changes never clash. For `rates`, only the isolated node counts.
  func clashes(with other: ScheduledFault) -> Bool {
    guard startMilliseconds < other.endMilliseconds, other.startMilliseconds < endMilliseconds,
      !action.families.intersection(other.action.families).subtracting([.network]).isEmpty
    else { return false }
    // A target such as "leader" could be any node, so assume a conflict.
    guard case .explicit(let own)? = action.choice,
      case .explicit(let others)? = other.action.choice
    else { return true }
    return !Set(own).isDisjoint(with: others)
  }

  private static func time(_ milliseconds: Int) -> String {
    var digits = String(1000 + milliseconds % 1000).dropFirst()
    while digits.last == "0" { digits.removeLast() }
    return "\(milliseconds / 1000)\(digits.isEmpty ? "" : ".\(digits)") s"
  }
}

extension FaultSchedule {
  /// A schedule error, with a message for the user.
  struct Problem: Error, Hashable {
    let text: String

    /// Escapes `text`, which usually quotes the user's input.
    init(text: String) { self.text = text.escaped }
  }

  /// Earliest start of a fault in a schedule file. Clients must already be running, and the harness
  /// needs time to see which links carry traffic before it cuts them.
  static let minimumStartMilliseconds = 1_000

  static func parse(_ text: String) throws(Problem) -> [ScheduledFault] {
    var faults: [ScheduledFault] = []
    for line in TextLine.all(in: text) {
      var words = ScheduleTokenizer(line.text)
      do throws(Problem) {
        faults.append(try fault(&words))
      } catch {
        throw Problem(text: "line \(line.number) of the schedule: \(error.text)")
      }
    }
    guard !faults.isEmpty else { throw Problem(text: "the schedule contains no faults") }
    return faults
  }

  private static func fault(_ words: inout ScheduleTokenizer) throws(Problem) -> ScheduledFault {
    guard words.skip("at") else {
      throw Problem(text: "a line must start with 'at', as in 'at 10 s: cut n3 for 5 s'")
    }
    let start = try words.time()
    guard start >= minimumStartMilliseconds else {
      throw Problem(text: "a fault can't start before 1 s, because the clients need time to start")
    }
    let (action, length) = try parseAction(&words)
    guard length > 0 else { throw Problem(text: "a fault's duration must be greater than zero") }
    var fault = ScheduledFault(
      startMilliseconds: start, lengthMilliseconds: length, action: action)
    if words.skip("seed") {
      let word = try words.word("the seed")
      guard let seed = UInt64(word) else { throw Problem(text: "invalid seed '\(word)'") }
      fault.seed = seed
    }
    guard words.isEmpty else { throw Problem(text: "unexpected text '\(words.remaining)'") }
    return fault
  }
}

extension FaultSchedule {
  /// Parses a fault's action and its duration in milliseconds.
  private static func parseAction(
    _ words: inout ScheduleTokenizer
  ) throws(Problem) -> (FaultAction, length: Int) {
    let example = words.next.flatMap { FaultAction.example(of: $0) }
    do throws(Problem) {
      let action = try FaultAction(scheduleText: &words)
      try words.expect("for")
      return (action, try words.time())
    } catch {
      guard let example else { throw error }
      throw Problem(text: "\(error.text); example: 'at 10 s: \(example) for 5 s'")
    }
  }
}
