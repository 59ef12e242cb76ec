import Foundation
import KVClient
import TestSupport
import Testing

/// Watches, leases, locks and elections against a real node.
@Suite(.ownProcess, .timeLimit(.minutes(1))) struct CoordinationTests {
  /// `soon COMMAND...` retries a command for 20 s. `ends CODE PID` checks an exit code.
  private func run(_ script: String) throws {
    let prelude = #"""
      trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT
      soon() { for _ in $(seq 1000); do "$@" && return; sleep 0.02; done; echo "not: $*"; exit 1; }
      ends() { exits $1 wait $2; }
      gone() { ! grep -qs ') [^Z]' /proc/$1/stat; }
      partitions=2 start d
      exits 0 kvctl health --wait 30s

      """#
    try NodeShell().run(prelude + script)
  }

  @Test func kvctlWatchesAndLeases() throws {
    try run(
      #"""
      exits 0 kvctl put a/old $'two\nlines'
      kvctl watch a/ --prefix --initial >events 2>token &
      watcher=$!
      soon grep -qs listed events
      lease=$(kvctl lease grant 'a/x y' --ttl 1m)
      exits 0 kvctl put 'a/x y' 1 --lease $lease
      exits 0 kvctl lease renew $lease
      has '"ttl_ms":' kvctl lease ttl $lease -o json
      exits 0 kvctl lease revoke $lease
      exits 3 kvctl lease renew $lease
      soon grep -q delete events
      kill $watcher; ends 0 $watcher
      printf 'existing\ta/old\ttwo\\nlines\nlisted\nput\ta/x y\t1\ndelete\ta/x y\n' | diff - events
      exits 0 kvctl put a/new 2
      token=$(awk '{print $NF}' token)
      kvctl watch a/ --prefix --from $token -o json | head -1 >out
      saw '"event":"put","key":"a/new"'
      exits 2 kvctl watch b/ --prefix --from $token
      exits 0 kvctl keyspace create other
      kvctl watch k --initial -k other >events 2>&1 &
      watcher=$!
      soon grep -qs listed events
      exits 0 kvctl keyspace drop other --yes
      ends 3 $watcher
      """#)
  }

  @Test func kvctlLocksAndElects() throws {
    try run(
      #"""
      old=$(kvctl lock job -- printenv KV_FENCING_TOKEN)
      exits 0 kvctl lock job -- sh -c 'kvctl fence job=$KV_FENCING_TOKEN report'
      exits 4 kvctl put report stale --fence job=$old; saw 'stale fencing token'
      exits 0 kvctl lock job -- sh -c 'kvctl put report fresh --fence job=$KV_FENCING_TOKEN'
      exits 42 kvctl lock job -- sh -c 'exit 42'
      exits 127 kvctl lock job -- no-such-program
      kvctl elect job --observe >seen &
      soon grep -qs none seen
      kvctl elect job ann >/dev/null &
      leader=$!
      soon grep -q ann seen
      exits 4 kvctl lock job --wait 0 -- true
      hold() {
        rm -f pid
        kvctl lock job --ttl 2s -- "${@:2}" \
          sh -c "$1"'; echo $$ >p; mv p pid; exec sleep 60' 2>/dev/null &
        holder=$!
      }
      hold true
      kill $leader; ends 0 $leader
      soon test -e pid
      kill $holder; ends 143 $holder
      hold 'trap "" TERM'; soon test -e pid
      kill -STOP $holder
      exits 0 kvctl lock job -- true
      stopped=yes; gone $(cat pid) || stopped=no
      kill -CONT $holder; ends 6 $holder; [ $stopped = yes ]
      hold true; soon test -e pid
      kill -KILL $holder; ends 137 $holder
      soon gone $(cat pid)
      # timeout moves to a process group of its own.
      hold true timeout 60; soon test -e pid
      kill -KILL $holder; ends 137 $holder
      soon gone $(cat pid)
      """#)
  }

  @Test func historyIsReadInPagesAtOneRevision() async throws {
    try await withClient { client in
      let created = try await client.createHistoryKeyspace("past", retention: .forever)
      #expect(created.retention == .forever)
      let past = client.keyspace("past")
      for key in ["a", "b"] { try await past.put(key, "old") }
      var records: [HistoryRecord] = []
      for try await record in past.history.scan(pageSize: 1) {
        records.append(record)
        try await past.put("b", "new")
      }
      let expected = [("a", 2), ("b", 3)].map { HistoryRecord(key: $0, value: "old", revision: $1) }
      #expect(records == expected)
      try await past.history.compact(to: 3)
      #expect(try await past.history.get("b", at: 3) == expected[1])
      let error = await #expect(throws: KVError.self) { try await past.history.get("b", at: 2) }
      #expect(error?.revisionFloor == 3)
    }
  }

  private func withClient(_ body: (Client) async throws -> Void) async throws {
    let temporary = try TemporaryDirectory()
    let address = "127.0.0.1:\(try LoopbackSocket.freePort())"
    let arguments = [
      "--id", "1", "--listen", address, "--partitions", "2", "--data-dir", temporary.path + "/d",
    ]
    let program = try TestProgram(TestProgram.path(of: "kvnode"), arguments)
    let node = try program.start(log: temporary.path + "/log")
    defer { withExtendedLifetime(temporary) { node.kill() } }
    let client = try Client(endpoints: [address])
    while (try? await client.put("ready", "")) == nil {
      try await Task.sleep(for: .milliseconds(20))
    }
    try await body(client)
    await client.close()
  }

  @Test func swiftLocksExcludeAndCancel() async throws {
    try await withClient { client in
      try await client.put("count", "0")
      try await withThrowingDiscardingTaskGroup { group in
        for _ in 0..<8 {
          group.addTask {
            try await client.withLock("a") { lock in
              let count = Int(try await client.get("count")?.text ?? "") ?? -1
              try await client.put("count", "\(count + 1)", fence: lock.fence)
            }
          }
        }
      }
      #expect(try await client.get("count")?.text == "8")
      let error = await #expect(throws: KVError.self) {
        try await client.withLock("a", timeToLive: .seconds(1)) { lock in
          try await client.revoke(try #require(Lease("\(lock.token)@locks/{a}/")))
          try await Task.sleep(for: .seconds(30))
        }
      }
      #expect(error?.kind == .aborted && error?.outcome == .unknown)
      try await client.createKeyspace("gone")
      let dropped = await #expect(throws: KVError.self) {
        try await client.withLock("a", timeToLive: .seconds(1), options: .init(keyspace: "gone")) {
          _ in
          try await client.dropKeyspace("gone")
          try await Task.sleep(for: .seconds(30))
        }
      }
      #expect(dropped?.outcome == .unknown)
    }
  }

  @Test func swiftWatchesSeeALeaseExpire() async throws {
    try await withClient { client in
      let watch = try await client.watch("service")
      var events = watch.makeAsyncIterator()
      let lease = try await client.grantLease(for: "service", timeToLive: .seconds(1))
      let keeper = Task { try await client.keepAlive(lease) }
      try await client.put("service", "up", lease: lease)
      #expect(try await events.next()?.value?.text == "up")
      keeper.cancel()
      try await keeper.value
      #expect(try await events.next()?.kind == .expire)
      let reader = Task { for try await _ in watch {} }
      reader.cancel()
      await #expect(throws: KVError.self) { try await reader.value }
    }
  }
}
