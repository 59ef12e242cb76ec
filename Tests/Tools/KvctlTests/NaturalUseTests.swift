import KVCommandLine
import TestSupport
import Testing

@testable import kvbench
@testable import kvctl

/// Command lines that a new user tries, and the notes that keep their results from misleading.
@Suite(.ownProcess) struct NaturalUseTests {
  @Test(.fullOnly) func everyFlagMayPrecedeItsCommand() {
    for command in Kvctl.commands {
      for flag in command.spec.flags {
        let given = ["--\(flag.name)"] + (flag.value == nil ? [] : ["status"])
        let rest = command.spec.positionals.map { _ in "x" }
        let words = command.name.split(separator: " ").map(String.init)
        let invocation = Invocation(given + words + rest)
        #expect(invocation?.command.name == command.name, "\(given) \(words)")
        #expect(invocation?.arguments == given + rest, "\(given) \(words)")
      }
    }
  }

  @Test(arguments: [
    ("keyspace list", "keyspace ls"), ("saga --limit 5 list", "saga ls"), ("user ls", "user list"),
    ("role ls", "role list"), ("certs ls d", "certs list"), ("hints ls", "hints"),
    ("moves --wait 1s list", "moves"), ("-- get --a", "get"),
  ])
  func otherSpellingsAreAccepted(_ line: String, _ name: String) throws {
    let invocation = try #require(Invocation(line.split(separator: " ").map(String.init)))
    #expect(invocation.command.name == name)
    try invocation.checkAmbiguity()
    _ = try invocation.parse()
  }

  @Test func kvbenchNamesWhatItDoesNotUse() throws {
    func warnings(_ arguments: [String], _ environment: [String: String] = [:]) throws -> [String] {
      let settings = Settings(Bench.spec, try Bench.spec.parse(arguments))
      return try Plan(settings).check(settings, environment: environment)
        .map { String($0.split(separator: " ")[1]) }
    }
    for variable in ["KVCTL_ENDPOINTS", "KVCTL_CERTS_DIR", "KVCTL_CONFIG", "KVBENCH_KEYSPCE"] {
      #expect(throws: UsageError.self) { try warnings([], [variable: "a:1"]) }
    }
    #expect(try warnings(["--endpoints=a:1", "--keys=5"], ["KVCTL_ENDPOINTS": "a:1"]) == [])
    #expect(try warnings(["--steps=3", "--consistency=stale"]) == ["--steps", "--consistency"])
    #expect(try warnings(["--op=saga", "--steps=3", "--value-size=1"]) == ["--value-size"])
  }

  @Test func unusedInputGetsAWarning() throws {
    try NodeShell().run(
      #"""
      start data
      kvctl keyspace create ap --mode ap
      has '--output is ignored' kvctl put a 1 -o table
      has '--output is ignored' kvctl export -o simple
      has '--keys-only is ignored' kvctl scan --count --keys-only
      has '--timeout is ignored' kvctl version --timeout 1s
      has '--pending is ignored' kvctl scan -k ap --pending
      has 'takes no more arguments' kvctl help get a
      has '--redis-keyspace is ignored' kvnode --id 1 --redis-keyspace r config
      has 'takes no more arguments' kvnode version 2
      has 'usage: kvnode recover' kvnode help recover
      exits 2 kvctl --ttl 1s get a; saw 'unknown flag --ttl for kvctl get'
      exits 2 kvctl moves lst; saw "unknown command 'moves lst'"
      [ "$(KVCTL_OUTPUT=table kvctl --consistency quorum put a 1 2>&1)" = OK ]
      """#)
  }

  @Test func siblingsExpireWithTheLastOne() throws {
    try NodeShell().run(
      #"""
      start data
      kvctl keyspace create s --mode ap --conflict siblings
      export KVCTL_KEYSPACE=s
      kvctl put a 1 --ttl 9h; kvctl put a 2 --ttl 1h; [ "$(kvctl ttl a)" -gt 30000 ]
      kvctl put b 1; kvctl put b 2 --ttl 1h; has permanent kvctl ttl b
      context() { kvctl siblings $1 2>&1 | sed -n 's/^context: //p'; }
      resolve() { kvctl resolve "$@" --context "$(context $1)"; }
      resolve b 3; has permanent kvctl ttl b
      resolve a 3; [ "$(kvctl ttl a)" -gt 30000 ]; [ "$(kvctl ttl a)" -le 32400 ]
      resolve a 4 --ttl 2h; [ "$(kvctl ttl a)" -le 7200 ]
      """#)
  }

  @Test func resolveKeepsTheSiblingsThatItsUserHasNotRead() throws {
    try NodeShell().run(
      #"""
      start data
      kvctl keyspace create s --mode ap --conflict siblings
      export KVCTL_KEYSPACE=s
      kvctl put a tea --ttl 1h; kvctl put a milk --ttl 1h; kvctl put b 1
      read=$(kvctl siblings a -o json | sed -n '1s/.*"context":"\([^"]*\)".*/\1/p')
      kvctl put a sugar
      exits 2 kvctl resolve a tea,milk; saw 'missing --context'
      exits 2 kvctl resolve b 2 --context "$read"
      exits 2 kvctl resolve a --context "$read" --pick "$(kvctl siblings a | grep sugar | cut -f 1)"
      kvctl resolve a tea,milk --context "$read"
      [ "$(kvctl siblings a | cut -f 2 | paste -sd ' ')" = 'sugar tea,milk' ]
      [ "$(kvctl get a --meta 2>&1 | grep -c expires)" = 1 ]
      exits 4 kvctl resolve a again --context "$read"
      """#)
  }

  @Test func aStuckSagaStaysVisible() throws {
    try NodeShell().run(
      #"""
      start data
      echo '{"name":"n","steps":[
        {"name":"a","put":{"keyspace":"default","key":"k","value":"text"}},
        {"name":"p","pivot":true,"add":{"keyspace":"default","key":"p","delta":1}},
        {"name":"b","add":{"keyspace":"default","key":"k","delta":1}}]}' >s.json
      has '"stuck_sagas":0' kvctl status -o json
      exits 9 kvctl saga run s.json --id one -o json; saw 'saga one'; saw '"existed":false'
      exits 9 kvctl saga run s.json --id one; saw 'saga one already existed'
      has '{"id":"one","existed":true}' kvctl saga start s.json --id one -o json
      sed s/text/other/ s.json >other.json
      exits 4 kvctl saga start other.json --id one -o json
      saw '{"saga_id":"one","saga_existed":true,"error":'
      has '1 stuck saga: run' kvctl status
      id=$(kvctl saga start s.json 2>errors); [ "$(tail -n 1 errors)" = "saga $id" ]
      has 'already existed' kvctl saga start s.json --id $id
      admin=$(kvctl user add root --role admin); monitor=$(kvctl user add eye --role monitor)
      with $admin auth enable
      has 'stuck saga' with $monitor status
      """#)
  }
}
