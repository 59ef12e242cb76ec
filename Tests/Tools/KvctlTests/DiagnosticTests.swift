import Foundation
import KVBase
import KVClient
import KVCommandLine
import KVWire
import TestSupport
import Testing

@testable import Loopback
@testable import kvctl

/// The messages for signals, full disks and invalid sizes, and the escapes on a terminal.
@Suite(.ownProcess) struct DiagnosticTests {
  private func text(_ result: ExitTest.Result?) -> String {
    String(decoding: result?.standardErrorContent ?? [], as: UTF8.self)
  }

  private func settings(_ spec: CommandSpec, _ words: [String]) throws -> Settings {
    try Settings(
      spec, spec.parse(words), environmentPrefix: "TEST_", environment: [:], otherFlags: [],
      read: Console.readText)
  }

  @Test(arguments: [(60, 1), (2000, 3)] as [(UInt32, Int)])
  func membersWarnsOfATimeoutThatIsShortForAnotherNode(interval: UInt32, lines: Int) {
    let sentences = MembersCommand.describe([
      .init(heartbeatMilliseconds: 30, electionMilliseconds: 300),
      .init(heartbeatMilliseconds: interval, electionMilliseconds: 20_000),
    ])
    #expect(sentences.count == lines && !sentences.joined().contains("\n"))
  }

  @Test func aSignalPrintsTheCountAndEndsTheProcess() async {
    let result = await #expect(
      processExitsWith: .signal(SIGTERM), observing: [\.standardErrorContent]
    ) {
      InterruptionNote.enable(prefix: "imported ", suffix: " records")
      for _ in 0..<120 { InterruptionNote.increment() }
      // The threads that run tests block signals.
      var none = sigset_t()
      unsafe pthread_sigmask(SIG_SETMASK, &none, nil)
      raise(SIGTERM)
    }
    #expect(text(result).contains("imported 120 records\n"))
  }

  @Test func aFullStandardOutputIsReported() async {
    let result = await #expect(processExitsWith: .exitCode(1), observing: [\.standardErrorContent])
    {
      dup2(unsafe open("/dev/full", O_WRONLY), STDOUT_FILENO)
      Console.out("value")
    }
    #expect(text(result).contains("standard output cannot be written: No space left"))
  }

  @Test func aSessionFileErrorStatesThatTheWriteTookEffect() async {
    let result = await #expect(processExitsWith: .exitCode(1), observing: [\.standardErrorContent])
    {
      let server = try await LoopbackServer.start()
      let flags = ["--session", "/dev/null/session", "--endpoints", server.endpoint]
      await Kvctl.run(["put", "a", "1"] + flags).exitImmediately()
    }
    #expect(text(result).contains("the write took effect"))
  }

  @Test func theStatedMaximumSizeIsAccepted() throws {
    let spec = TransferCommands.importRecords.spec
    let error = #expect(throws: UsageError.self) {
      try settings(spec, ["--parallel", "8388608TiB"]).bytes("parallel")
    }
    #expect(error?.description.contains("to \(Int.max) B,") == true)
    #expect(try settings(spec, ["--parallel", "\(Int.max) B"]).bytes("parallel") == .max)
  }

  @Test func aSingleValueHasTheEscapesOfAScan() async throws {
    let context = try Context(settings(TransferCommands.exportRecords.spec, []))
    let shown = context.shown("a\n\u{9B}", keepsLayout: true, isTerminal: true)
    #expect(shown == Array("a\n\\u{9b}".utf8))
    await context.client.close()
  }
}
