import Foundation
import Testing

/// Checks the repository against its own rules.
@Suite struct TidyTests {
  @Test func theSourcesAreFound() throws {
    #expect(try Repository.files(where: \.isSource).count > 20)
    #expect(Manifest.repository.dependencies.count > 20)
  }

  @Test func aRuleThatMatchesNoFileFails() {
    withKnownIssue { _ = try Repository.files { $0.path == "no such file" } }
  }

  @Test func everyModuleThatARuleNamesHasFiles() {
    let named = Layers.cores.union(Layers.simulated).union(Layers.system).union(Banned.tools)
      .union(Sizes.engines)
    #expect(named.subtracting(Repository.files.map(\.module)).isEmpty)
  }

  @Test func importsFollowTheLayers() throws {
    expectNone(try Repository.files(where: \.isSource).flatMap(Layers.findings))
  }

  @Test func filesFunctionsAndLinesAreShort() throws {
    _ = try Repository.files(where: \.isSwift)
    expectNone(Repository.files.flatMap(Sizes.findings))
  }

  @Test func foldersAreSmall() throws {
    expectNone(Sizes.folderFindings(try Repository.files(where: \.isSwift)))
  }

  @Test func theEnginesFunctionsHaveFewParameters() throws {
    expectNone(Sizes.parameterFindings(try index()))
  }

  @Test func exemptFilesExist() {
    for path in Banned.unsafeCores.union(OldVersions.exempt) + [
      Banned.adviceFile, Banned.plantingFile,
    ] {
      #expect(
        Repository.files.contains { $0.path == path },
        "\(path) does not exist: remove its exemption")
    }
  }

  @Test func bannedWordsAreAbsent() {
    for rule in Banned.rules {
      #expect(Repository.files.contains(where: rule.applies), "`\(rule.word)` matches no file")
    }
    expectNone(Repository.files.flatMap(Banned.findings))
  }

  @Test func oldClusterVersionsStayBehindApplyRules() {
    expectNone(Repository.files.flatMap(OldVersions.findings))
  }

  @Test func coresDoNotIterateDictionaries() throws {
    expectNone(Iteration.findings(try Repository.files(where: Iteration.applies)))
  }

  @Test func declarationsHaveCallers() throws {
    expectNone(Callers.findings(try index()))
    #expect(Callers.staleExceptions(try index()).isEmpty)
  }

  @Test func parametersAreUsed() throws {
    expectNone(Callers.parameterFindings(try index()))
  }

  @Test func importsAreUsed() throws {
    expectNone(Imports.findings(try index()))
  }

  @Test func dependenciesAreImported() {
    let targets = Manifest.repository.targets
    let modules = Set(Repository.files.map(\.module))
    for target in targets { #expect(modules.contains(target.folder), "\(target.name) has no file") }
    expectNone(Imports.manifestFindings(.repository, Repository.files))
  }

  @Test func namesInTheInternalsPagesExist() throws {
    _ = try file(Documents.requestPath)
    for page in try Repository.files(where: Documents.isAboutCode) {
      expectNone(Documents.findings(page, try index()))
    }
  }

  @Test func scriptsCanBeRun() throws {
    let scripts = try Repository.files {
      ($0.path.hasPrefix("deploy/") || $0.path == ".ci/run") && $0.bytes.starts(with: "#!".utf8)
    }
    for file in scripts {
      let path = Repository.root.appending(path: file.path).path
      #expect(
        FileManager.default.isExecutableFile(atPath: path), "\(file.path) lacks its executable bit")
    }
  }

  private func file(_ path: String) throws -> SourceFile {
    try Repository.files { $0.path == path }[0]
  }

  private func index() throws -> CodeIndex {
    _ = try Repository.files { $0.isSource && !$0.module.isEmpty }
    return Repository.index
  }

  private func expectNone(_ findings: [Finding]) {
    #expect(findings.isEmpty, "\n\(findings.map(\.description).joined(separator: "\n"))")
  }
}
