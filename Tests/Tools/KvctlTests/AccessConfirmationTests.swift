import KVBase
import KVClientCore
import KVCommand
import KVWire
import TestSupport
import Testing

@testable import KVBackupClient
@testable import kvctl

/// The wait for a change of users to reach nodes 1 to 3. Node 1 is the leader.
@Suite(.ownProcess) struct AccessConfirmationTests {
  private let nodes = [NodeID(1), NodeID(2), NodeID(3)]
  private let denied = Self.failure(.unauthenticated)
  private let down = Self.failure(.unavailable)

  private static func failure(_ code: StatusCode) -> Outcome {
    .rejected(Failure(code, .none, notStarted: true, "failed"))
  }

  private func at(_ epoch: UInt64) -> Outcome {
    .access(AccessReport(epoch: Epoch(epoch), mode: .require, caller: "a", table: .secure))
  }

  private func survey(_ outcomes: [Outcome]) -> AccessSurvey {
    AccessSurvey(rows: zip(nodes, outcomes).map { .init($0, $1) })
  }

  private func after(_ surveys: [Outcome]...) -> AccessConfirmation {
    var confirmation = AccessConfirmation(members: nodes, leader: nodes[0], needsSaving: true)
    for outcomes in surveys { confirmation.add(survey(outcomes)) }
    return confirmation
  }

  @Test func aLaggingNodeIsPolledAndAStoppedOneIsNot() {
    #expect(after([at(5), at(4), down]).nodesToQuery == [nodes[0], nodes[1]])
    let end = after([at(5), at(4), down], [at(6), at(5)])
    #expect(end.nodesToQuery.isEmpty && end.unconfirmed == [nodes[2]])
  }

  @Test func aDenialConfirmsOnlyIfTheLeaderDeniesToo() {
    #expect(after([at(5), denied, at(5)]).unconfirmed == [nodes[1]])
    #expect(after([denied, denied, at(4)]).unconfirmed == [nodes[2]])
    #expect(after([at(5), denied, at(4)], [denied, denied, denied]).unconfirmed.isEmpty)
  }

  @Test func withoutTheLeadersEpochNoNodeIsConfirmed() {
    let end = after([down, at(4), at(4)])
    #expect(end.nodesToQuery.isEmpty && end.unconfirmed == nodes)
  }

  @Test func aNodeConfirmsOnlyAfterItHasSavedTheChange() {
    var report = AccessReport(epoch: Epoch(5), mode: .require, caller: "a", table: .secure)
    report.isSaving = true
    let saving = [Outcome.access(report), at(5), .access(report)]
    #expect(after(saving).nodesToQuery == [nodes[0], nodes[2]])
    #expect(after(saving, [at(5), at(5), at(5)]).unconfirmed.isEmpty)
  }

  @Test func listingsUseTheNewestNode() {
    #expect(survey([at(4), at(5), denied]).newest?.node == nodes[1])
  }

  @Test func theStatusWarnsOfANodeWithAnUnknownMode() {
    #expect(AuthListing(isEnabled: true, rows: survey([at(1), at(1)]).rows).warnings.isEmpty)
    #expect(AuthListing(isEnabled: true, rows: survey([at(1), down]).rows).warnings.count == 1)
  }
}

@Suite(.ownProcess) struct RestoredUsersTests {
  @Test func aRestoredUserDoesNotGetAWiderRoleOfTheSameName() throws {
    var source = AccessTable()
    var target = AccessTable.secure
    source.users = [User(name: "shop", roles: ["staff", Role.monitor])]
    source.roles = [Role(name: "staff", grants: [Grant(.read, .default)])]
    target.roles = [Role(name: "staff", grants: [Grant(.write, nil)])]
    #expect(try #require(target.merged(with: source)).user("shop")?.roles == [Role.monitor])
  }

  /// The second run has `--keep-tokens`, which comes too late.
  @Test func aResumedRestoreReportsTheSameUsers() throws {
    func token(_ byte: UInt8) -> TokenRecord {
      TokenRecord(hash: Bytes([UInt8](repeating: byte, count: TokenRecord.hashBytes)))
    }
    var source = AccessTable.secure
    source.users[0].tokens = [token(1)]
    source.users.append(User(name: "shop", roles: ["readers"], tokens: [token(2)]))
    source.roles = [Role(name: "readers")]
    let restored = RestoredUsers.table(from: source, keepsTokens: false)
    let first = RestoredUsers(restored, into: .secure, isInstalled: false)
    #expect(first.users == ["shop"] && first.kept == ["admin"] && first.disabledTokens == 1)
    let installed = try #require(AccessTable.secure.merged(with: restored))
    #expect(RestoredUsers(source, into: installed, isInstalled: true) == first)
  }
}
