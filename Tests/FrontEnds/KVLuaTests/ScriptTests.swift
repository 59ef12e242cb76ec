import KVBase
import KVCommand
import Testing

@testable import KVRedisCommands

/// The comparison with Valkey in the system tests covers many more conversions and errors.
@Suite struct ScriptTests {
  private let database = ScriptedDatabase()

  @Test func valuesAreConvertedForTheProtocolsOfTheScriptAndTheClient() {
    let cases = [
      ("return {-3.9, true, false, 'a', nil, 1}", "*4 :-3 :1 $-1 $1 a", "*4 :-3 :1 _ $1 a"),
      ("redis.setresp(3) return {false, redis.call('get', 'a')}", "*1 :0", "*1 #f"),
      ("return redis.call('get', 'a') == false", ":1", ":1"),
      ("return {map = {a = {double = 1e-7}}}", "*2 $1 a $4 1e-7", "%1 $1 a ,1e-7"),
      ("return {set = {[{big_number = '1\\n2'}] = 1}}", "*1 $3 1 2", "~1 (1 2"),
      ("return {verbatim_string = {format = 'md', string = 'a'}}", "$1 a", "=5 md :a"),
      ("return redis.call('time')", "*2 $4 1234 $6 567000", "*2 $4 1234 $6 567001"),
    ]
    for (source, resp2, resp3) in cases {
      for isRESP3 in [false, true] {
        database.dataset.isRESP3 = isRESP3
        #expect(database.eval(source) == (isRESP3 ? resp3 : resp2), "\(source)")
      }
    }
    #expect(database.eval("local a = {} a[1] = a return a").hasSuffix("reached lua stack limit"))
  }

  /// A message that is too large for the mailbox, or too late for it, goes through the socket.
  @Test func callsOfAnySizeAndPaceGetTheirOwnReplies() {
    let source = """
      for i = 1, 2000 do
        local text = string.rep('x', i % 7 == 0 and 16000 + i % 700 or 1) .. i
        for _ = 1, i % 50 * 400 do end
        if redis.call('echo', text) ~= text then return i end
      end
      return 0
      """
    #expect(database.eval(source) == ":0")
  }

  @Test func anErrorKeepsEarlierWrites() {
    #expect(
      database.eval("redis.call('set', 'a', 'x')\nredis.call('incr', 'a')")
        == "-ERR value is not an integer or out of range script: on @user_script:2.")
    #expect(database.run("get", "a") == "$1 x")
  }

  @Test func readOnlyScriptsCannotWrite() {
    let write = "return redis.pcall('set', 'a', 1)"
    let refusal = "-ERR Write commands are not allowed from read-only scripts."
    #expect(database.run("eval_ro", write, "0") == refusal)
    #expect(database.dataset.entry.writes.all.isEmpty)
    #expect(database.eval("#!lua flags=no-writes\n" + write) == refusal)
  }

  @Test func aDeniedKeyRollsTheScriptBackDespitePcall() {
    database.logIn("alice", writable: ["a"])
    let reply = database.eval("redis.call('set', 'a', 1) pcall(redis.pcall, 'set', 'b', 1)")
    #expect(reply.hasPrefix("-NOPERM"))
    #expect(database.dataset.entry.writes.all.isEmpty)
  }

  @Test func onlyWritersStoreScripts() {
    let digest = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
    database.logIn("reader", writable: [])
    #expect(database.run("eval", "return 1", "1", "key") == ":1")
    #expect(database.run("script", "load", "return 1").hasPrefix("-NOPERM"))
    #expect(database.run("evalsha", digest, "0").hasPrefix("-NOSCRIPT"))
    database.logIn("writer", writable: ["a"])
    database.eval("return 1")
    #expect(database.run("evalsha", digest.uppercased(), "0") == ":1")
    #expect(database.run("script", "flush").hasPrefix("-NOPERM"))
    #expect(database.run("script", "exists", digest, "x") == "*2 :1 :0")
    database.logIn("admin", writable: [""])
    #expect(database.run("script", "flush") == "+OK")
    #expect(database.run("script", "exists", digest) == "*1 :0")
    #expect(database.run("script", "load", "return 1") == "$40 " + digest)
  }

  @Test func aFullDatabaseEvictsAScript() throws {
    let scripts = try StoredCollection.system(RedisRow.scripts, in: database.dataset)
    for number in 0..<ScriptCommands.storedScripts {
      try scripts.tree.set(Bytes(String(number)), to: "")
    }
    try scripts.save()
    let digest = database.run("script", "load", "return 2").suffix(40)
    #expect(database.run("evalsha", String(digest), "0") == ":2")
    let count = try StoredCollection.system(RedisRow.scripts, in: database.dataset).tree.count
    #expect(count == ScriptCommands.storedScripts)
  }
}
