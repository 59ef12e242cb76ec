import Testing

@Suite struct GroupTests {
  private let manifest = Manifest.repository

  @Test func theGroupsFormNoCycle() {
    #expect(Groups.findings(manifest) == [])
  }

  /// The rule on cycles would miss a module whose group is read wrongly from the manifest.
  @Test func eachModuleIsInTheFolderOfItsGroup() throws {
    for file in try Repository.files(where: \.isSource) {
      let group = try #require(manifest.targets.first { $0.name == file.module }?.group)
      #expect(file.path.contains("\(group)/\(file.module)/"))
    }
  }

  @Test(arguments: ["KVDriver", "KVCPEngine", "KVNodeCore", "KVClientCore"])
  func theCoresAndTheDriverReachNoFrontEnd(_ module: String) {
    let frontEnds = manifest.targets.filter { $0.group == "FrontEnds" }.map(\.name)
    let reached = manifest.dependencies.reachable(from: module)
    #expect(frontEnds.contains("KVRedisCommands") && reached.contains("KVBase"))
    #expect(reached.intersection(frontEnds) == [])
  }

  @Test func theHostAndTheEnginesDoNotReachEachOther() {
    let parts = ["KVHost", "KVCPEngine", "KVAPEngine"]
    for part in parts {
      let reached = manifest.dependencies.reachable(from: part)
      #expect(reached.contains("KVNodeContract"))
      #expect(reached.intersection(parts) == [], "\(part)")
    }
  }

  /// Each case adds a target on line 5. No case has a cycle of modules.
  @Test(arguments: [
    (#"library("KVNew", in: .node, ["KVDriver", "KVBase"])"#, []),
    (#"tests("KVNewTests", in: .base, ["kvctl"])"#, []),
    (#"library("KVNew", in: .base, ["KVDriver"])"#, [2, 5]),
    (#"library("KVNew", in: .node, ["JepsenRun"])"#, [3, 4, 5]),
    (#"tool("kvnew", ["JepsenRun"])"#, [4, 5]),
    (#".target(name: "KVNew", dependencies: ["kvctl"], path: "Sources/Node/KVNew")"#, [3, 5]),
  ])
  func aCycleIsReportedAtEachOfItsDependencies(_ target: String, _ lines: [Int]) {
    let text = """
      library("KVBase", in: .base, []),
      library("KVDriver", in: .node, ["KVBase"]),
      tool("kvctl", ["KVDriver"]),
      harness("JepsenRun", ["kvctl"]),
      \(target),
      """
    let findings = Groups.findings(Manifest(SourceFile(path: "Package.swift", text: text)))
    #expect(findings.map(\.line).sorted() == lines)
  }
}
