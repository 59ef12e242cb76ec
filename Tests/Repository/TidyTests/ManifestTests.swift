import Testing

@Suite struct ManifestTests {
  private func text(of path: String) throws -> String {
    let file = try #require(Repository.files.first { $0.path == path })
    return String(decoding: file.bytes, as: UTF8.self)
  }

  /// A package that depends on this one evaluates the manifest in its own environment.
  @Test func theManifestReadsOnlyVariablesOfThisProject() throws {
    let reads = try text(of: "Package.swift").matches(of: /[.]environment(.{0,5})/).map(\.1)
    #expect(Set(reads) == ["[\"KV_"])
  }

  @Test func continuousIntegrationTreatsWarningsAsErrors() throws {
    let condition = /environment\["(\w+)"\] != nil\s+\? \[[.]treatAllWarnings/
    let variable = try #require(try text(of: "Package.swift").firstMatch(of: condition)?.1)
    for script in [".ci/run", "deploy/build", "Tests/test-full"] {
      #expect(try text(of: script).contains(" \(variable)=1\n"), "\(script)")
    }
  }

  /// Loading Foundation would add to the start time and the memory of every process.
  @Test func theToolsDoNotImportFoundation() {
    let dependencies = Manifest.repository.dependencies
    let modules = ["kvnode", "kvctl"].flatMap { [$0] + dependencies.reachable(from: $0) }
    for file in Repository.files where file.isSource && modules.contains(file.module) {
      let imports = Layers.imports(of: file).map(\.module)
      #expect(!imports.contains { $0.contains("Foundation") }, "\(file.path)")
    }
  }
}
