import TestSupport
import Testing

@Suite(.ownProcess) struct RestoreCommandTests {
  @Test func aRestoreReportsWhetherItCreatedOrReplacedTheKeyspace() throws {
    try NodeShell().run(
      #"""
      start data
      exits 0 kvctl health --wait 30s
      exits 0 kvctl upgrade finalize --wait 30s
      exits 0 kvctl put a 1
      exits 0 kvctl backup create backup
      restore() { kvctl backup restore backup --keyspace default "$@"; }
      has "Keyspace 'typo' was created" restore --as typo --replace
      has "Keyspace 'typo' was replaced" restore --as typo --replace
      has "Keyspace 'copy' was created" restore --as copy
      """#)
  }
}
