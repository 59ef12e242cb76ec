import KVBase
import KVWire
import Testing

@Suite struct FailureCauseTests {
  private func failure(_ message: String, _ cause: FailureCause? = nil) -> Failure {
    Failure(.resourceExhausted, .overloaded, notStarted: true, message, cause: cause)
  }

  private func encoded(_ failure: Failure, withCause: Bool = false) -> [UInt8] {
    var failure = failure
    failure.encodesCause = withCause
    var writer = ByteWriter()
    Reply.failed(failure).encode(into: &writer)
    return writer.take().array
  }

  private func decoded(_ bytes: [UInt8]) throws -> Failure? {
    if case .failed(let failure) = try Reply(decoding: Bytes(bytes)) { failure } else { nil }
  }

  @Test(
    arguments: [
      (.diskFull, 1, "disk full on node 1"), (.largeWrite, 2, "p is applying a large write"),
      (.lock, 3, "p is waiting for unfinished transactions"), (.lostMajority, 4, "no quorum for p"),
    ] as [(FailureCause, UInt8, String)])
  func aPhraseCountsOnlyInAnOlderReply(cause: FailureCause, code: UInt8, text: String) throws {
    #expect(encoded(failure(text, cause)) == encoded(failure(text)))
    #expect(try decoded(encoded(failure(text))) == failure(text, cause))
    #expect(try decoded(encoded(failure(text), withCause: true)) == failure(text))
    let typed = encoded(failure("x")) + [code, 0, 0, 1]
    #expect(encoded(failure("x", cause), withCause: true) == typed)
    #expect(try decoded(typed) == failure("x", cause))
  }

  @Test(
    arguments: [
      (.useLevelStale, 1, ", or use level stale (kvctl: --consistency stale)"),
      (.useLevelOne, 2, ", or use level one (kvctl: --consistency one)"),
      (.useLevelQuorum, 3, ", or use level quorum (kvctl: --consistency quorum)"),
      (.raiseMaximumAge, 4, "; raise --max-age, or omit it and use --consistency stale"),
      (
        .omitMaximumAge, 5,
        "; omit --max-age and use --consistency stale, or retry once there is a leader"
      ),
      (
        .startSession, 6,
        "; set --after to an index from a receipt that this cluster issued, or start a new session"
      ),
    ] as [(Remedy, UInt8, String)])
  func aRemedyDoesNotDependOnItsWording(remedy: Remedy, code: UInt8, released: String) throws {
    let sent = failure("é").advising(remedy)
    let older = encoded(failure("é" + released))
    let suffix: [UInt8] = [0, code, 0, 2]
    #expect(encoded(sent) == older)
    #expect(encoded(sent, withCause: true) == older + suffix)
    #expect(try decoded(older) == sent)
    #expect(try decoded(encoded(failure("é; other words")) + suffix) == sent)
  }

  @Test func unknownCodesAreIgnoredAndLengthsAreChecked() throws {
    let plain = encoded(failure("disk full"))
    #expect(try decoded(plain + [200, 200, 0, 1]) == failure("disk full"))
    #expect(try decoded(plain + [0, 7, 255, 255]) == failure("disk full").advising(.freeSpace))
    for count in [1, 2, 3, 5] {
      let bytes = plain + [UInt8](repeating: 0, count: count)
      #expect(throws: WireError.self) { try decoded(bytes) }
    }
  }
}
