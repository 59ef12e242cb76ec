import Glibc
import KVBase
import KVRESP
import TestSupport
import Testing

@testable import KVRedisCommands

/// The memory and the time that count against a script's limits.
@Suite(.ownProcess) struct ScriptBudgetTests {
  private let database = ScriptedDatabase()

  private func keeping(mebibytes: Int) -> String {
    "local part, kept = ('x'):rep(1024):rep(1024), {} "
      + "for i = 1, \(mebibytes) do kept[i] = part .. i end "
  }

  @Test(arguments: ["", "collectgarbage('stop') "])
  func garbageDoesNotCountAsMemory(setting: String) {
    let churn = "for i = 1, 60 do local line = part .. i .. 'y' end return #kept"
    #expect(database.eval(setting + keeping(mebibytes: 45) + churn) == ":45")
  }

  @Test(arguments: ["return #kept", "return ('x'):rep(1024):rep(20000)"])
  func liveDataIsLimited(end: String) {
    let kept = keeping(mebibytes: end == "return #kept" ? 65 : 50)
    #expect(database.eval(kept + end).contains("memory limit"))
  }

  @Test func aScriptSeesOneTime() {
    #expect(database.eval("return redis.call('time')[2] - redis.call('time')[2]") == ":0")
  }

  @Test func digestsCountAsTime() {
    func threadMilliseconds() -> Int {
      var time = timespec()
      unsafe clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
      return time.tv_sec * 1000 + time.tv_nsec / 1_000_000
    }
    let start = threadMilliseconds()
    let reply = database.eval("local s = ('x'):rep(2 ^ 20) while true do redis.sha1hex(s) end")
    #expect(reply.contains("time limit"))
    #expect(threadMilliseconds() - start < 1100)
  }

  @Test func theScriptsOfATransactionShareTheTimeLimit() {
    let script = "local t = os.clock() while os.clock() < t + 0.1 do end return 1"
    database.dataset.beginUnit()
    #expect(database.dataset.run(["eval", Bytes(script), "0"]) == .integer(1))
    database.dataset.count(microseconds: 850_000, since: database.dataset.work)
    let error = database.dataset.run(["eval", Bytes(script), "0"])
    guard case .refused(let reason)? = database.dataset.interruption else {
      Issue.record("the second script returned \(error)")
      return
    }
    #expect(reason.message.contains("time limit"))
  }
}
