import GoldenBytes
import KVBase
import KVCommand
import KVWire
import Testing

/// Records the number of every enum case that is sent on the wire. A sample request has only one
/// level, and a sample GOAWAY only one reason. Swapping two other cases would pass those tests and
/// break every client of another version.
@Suite struct WireNumberGoldenBytesTests {
  /// Cases whose label in the golden file differs from their Swift name.
  private static let recordedLabels = [
    "goaway.cannotValidateYet": "goaway.cannotJudgeYet", "goaway.rolledBack": "goaway.wentBack",
    "standing.active": "standing.begun", "standing.empty": "standing.blank",
    "standing.initialized": "standing.unbegun",
  ]

  private static func samples<Number>(
    _ name: String, _ cases: [Number]
  ) -> [(name: String, bytes: String)]
  where Number: RawRepresentable, Number.RawValue: FixedWidthInteger {
    cases.map { number in
      let digits = String(number.rawValue, radix: 16)
      let label = "\(name).\(number)"
      return (recordedLabels[label] ?? label, digits.count % 2 == 0 ? digits : "0" + digits)
    }
  }

  @Test func everyNumberOnTheWireIsTheRecordedOne() throws {
    let samples =
      Self.samples("level", Consistency.allCases)
      + Self.samples("served", Receipt.Served.allCases)
      + Self.samples("status", StatusCode.allCases)
      + Self.samples("reason", Reason.allCases)
      + Self.samples("method", Method.allCases)
      + Self.samples("frame", FrameType.allCases)
      + Self.samples("goaway", Goaway.Reason.allCases)
      + Self.samples("role", [Hello.Role.client, .node])
      + Self.samples("standing", [Hello.BootstrapState.active, .empty, .initialized])
      + Self.samples("mode", KeyspaceMode.allCases)
      + Self.samples("conflict", ConflictPolicy.allCases)
      + Self.samples("quorum-level", QuorumLevel.allCases)
      + Self.samples("mutation", KeyMutation.Kind.allCases)
      + Self.samples("tls", TLSMode.allCases)
      + Self.samples("access", AccessQuery.allCases)
    let problems = try GoldenBytes.problems(
      "numbers", version: 1, samples)
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }

  /// Two swapped levels still round-trip, so only the recorded numbers reveal the change.
  @Test func swappedNumbersAreDetected() {
    let recorded = "version 1\nlevel.session 03\nlevel.stale 04\n"
    let swapped = [(name: "level.session", bytes: "04"), (name: "level.stale", bytes: "03")]
    #expect(GoldenBytes.compare(swapped, version: 1, recorded: recorded).count == 2)
  }
}
