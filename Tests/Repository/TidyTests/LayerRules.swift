/// Checks imports. A module may import its dependencies in `Package.swift`, and theirs.
enum Layers {
  /// The modules that make protocol decisions. They use no Foundation, C library, lock or thread.
  static let cores: Set<String> = [
    "KVCommand", "KVRaft", "KVGossip", "KVPlacement", "KVLeaderless", "KVSaga", "KVLink",
    "KVNodeContract", "KVAccess", "KVHost", "KVCPEngine", "KVAPEngine", "KVWatch",
    "KVMoves", "KVClientCore", "KVCoordination", "KVNodeCore",
  ]

  /// The other modules that run in the simulator. They may use locks, but no Foundation or C
  /// library.
  static let simulated: Set<String> = [
    "KVWire", "KVLog", "KVState", "KVDriver", "KVRecovery", "KVBackupClient", "KVSimulator",
  ]

  /// The modules that make system calls for files, sockets, threads or signals.
  static let system: Set<String> = [
    "KVBase", "KVRocks", "KVFiles", "KVLoop", "KVServer", "KVClient", "KVCommandLine", "KVHTTP",
    "KVGRPC", "JepsenSupport", "JepsenCheck", "JepsenSimulation", "JepsenCluster", "JepsenCrash",
    "JepsenRun",
    "JepsenHistory", "JepsenNetwork", "JepsenFaults", "JepsenReport", "JepsenTransactions",
    "kvnode", "kvctl", "kvbench", "jepsen-lite", "KVCertificates", "KVEtcdImport",
    "KVTracing", "KVTLS", "KVRedis", "KVLua", "KVArchive", "KVCurl", "KVText",
  ]
  private static let systemLibraries: Set<String> = ["Glibc", "Musl", "Darwin", "Dispatch"]

  private static var dependencies: [String: [String]] { Manifest.repository.dependencies }

  static func findings(_ file: SourceFile) -> [Finding] {
    guard file.isSource else { return [] }
    guard dependencies[file.module] != nil else {
      return [file.finding(0, "Package.swift does not declare the module \(file.module)")]
    }
    let allowed = dependencies.reachable(from: file.module)
    var result: [Finding] = []
    for (number, name) in imports(of: file) {
      if let reason = violation(of: name, in: file.module, allowed: allowed) {
        result.append(file.finding(number, "\(file.module) imports \(name): \(reason)"))
      }
    }
    return result
  }

  private static func violation(
    of name: String, in module: String, allowed: Set<String>
  ) -> String? {
    if dependencies[name] != nil {
      if name.hasPrefix("C"), dependencies[module]?.contains(name) != true {
        return "a C library is imported only by the module that wraps it"
      }
      return allowed.contains(name) ? nil : "it is not a direct or indirect dependency"
    }
    if name == "Synchronization" {
      return cores.contains(module) ? "a core needs no locks, because one worker owns it" : nil
    }
    if name == "Foundation" || name == "FoundationEssentials" {
      return cores.contains(module) || simulated.contains(module)
        ? "simulated code must get such values as inputs" : nil
    }
    if systemLibraries.contains(name) {
      return system.contains(module)
        ? nil : "only the modules in Layers.system may make system calls"
    }
    return "Package.swift has no such module, and the project uses no other packages"
  }

  /// Returns a file's imports with their lines.
  static func imports(of file: SourceFile) -> [(line: Int, module: String)] {
    var result: [(line: Int, module: String)] = []
    for at in file.code.offsets(of: "import ") {
      let line = file.line(at: at)
      if let name = importedModule(file.code(ofLine: line)) { result.append((line, name)) }
    }
    return result
  }

  /// Returns the module that a line imports, ignoring attributes and access modifiers.
  static func importedModule(_ line: String) -> String? {
    let words = line.split(whereSeparator: { $0 == " " || $0 == "\t" })
    guard let keyword = words.firstIndex(of: "import"), keyword + 1 < words.count else {
      return nil
    }
    let before: Set<Substring> = ["package", "internal", "private", "fileprivate", "public"]
    guard words[..<keyword].allSatisfy({ before.contains($0) || $0.hasPrefix("@") }) else {
      return nil
    }
    let kinds: Set<Substring> = ["struct", "class", "enum", "protocol", "func", "var", "typealias"]
    let named = kinds.contains(words[keyword + 1]) ? keyword + 2 : keyword + 1
    guard named < words.count else { return nil }
    return words[named].split(separator: ".").first.map(String.init)
  }
}
