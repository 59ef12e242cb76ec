import Testing

@Suite struct LockedFunctionTests {
  private func lines(_ text: String) -> [Int] {
    let aliases = "typealias Send = @Sendable (\n  Int\n) -> Void\ntypealias Count = Int\n"
    let files = [aliases + "func f() -> Int", "work()\n  let a = \(text)\n"]
    return LockedFunctions.findings(files.map { SourceFile(path: "A.swift", text: $0) }).map(\.line)
  }

  @Test func noLockHoldsAFunction() throws {
    let findings = LockedFunctions.findings(try Repository.files(where: \.isSource))
    #expect(findings.isEmpty, "\n\(findings.map(\.description).joined(separator: "\n"))")
  }

  @Test(arguments: [
    "Locked<Send?>(nil)", "Locked<[Int: Peers.Send]>([:])", "Locked<(() -> Void)?>(nil)",
    "Locked<(Set<Int>, () -> Int)?>(nil)", "Locked({ 1 })", "Locked((count: 0, run: { 1 }))",
  ])
  func aFunctionIsFound(_ text: String) {
    #expect(lines(text) == [2])
  }

  @Test(arguments: [
    "Locked<Sender?>(nil)", "Locked<Count>(0); func f() -> Int", "Locked(State(run: { 1 }))",
    "Locked(all.map { $0.count })",
  ])
  func otherValuesPass(_ text: String) {
    #expect(lines(text) == [])
  }
}
