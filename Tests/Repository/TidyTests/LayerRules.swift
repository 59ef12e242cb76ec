/// The layers: what each module may import. A module may also import what those import.
enum Layers {
  static let table: [(module: String, imports: [String])] = [
    ("CRocksDB", []), ("CLibUV", []), ("CXXHash", []), ("CMalloc", []), ("CStatx", []),
    ("CEpoll", []), ("CCurl", []), ("CMicroHTTPD", []), ("COpenSSL", []), ("CNGHTTP2", []),
    ("CLuaSandbox", []),
    ("KVBase", ["CXXHash"]),
    ("KVText", []),
    ("KVMetrics", []),
    ("KVCommand", ["KVBase"]),
    ("KVRaft", ["KVBase"]),
    ("KVGossip", ["KVBase"]),
    ("KVPlacement", ["KVBase"]),
    ("KVLeaderless", ["KVBase"]),
    ("KVSaga", ["KVCommand"]),
    ("KVMoves", ["KVCommand", "KVPlacement"]),
    ("KVWire", ["KVCommand", "KVLeaderless", "KVPlacement"]),
    ("KVLink", ["KVWire"]),
    ("KVProtocol1", ["KVWire"]),
    ("KVLog", ["KVBase"]),
    ("KVState", ["KVCommand", "KVLeaderless", "KVSaga"]),
    ("KVClientCore", ["KVLink"]),
    ("KVCoordination", ["KVClientCore"]),
    ("KVNodeContract", ["KVWire", "KVLog", "KVState", "KVRaft"]),
    ("KVAccess", ["KVNodeContract"]),
    ("KVHost", ["KVAccess", "KVLink", "KVGossip", "KVMoves"]),
    ("KVCPEngine", ["KVNodeContract", "KVMoves"]),
    ("KVAPEngine", ["KVNodeContract"]),
    ("KVWatch", ["KVNodeContract"]),
    ("KVNodeCore", ["KVHost", "KVCPEngine", "KVAPEngine", "KVWatch"]),
    ("KVRocks", ["KVState", "CRocksDB"]),
    ("KVFiles", ["KVLog", "CStatx"]),
    ("KVTLS", ["KVBase", "COpenSSL"]),
    ("KVLoop", ["KVBase", "KVTLS", "CLibUV"]),
    ("KVHTTP", ["KVLoop", "CMicroHTTPD"]),
    ("KVGRPC", ["KVHTTP", "KVWire", "CNGHTTP2"]),
    ("KVBackup", ["KVState", "KVLog", "KVPlacement"]),
    ("KVDriver", ["KVNodeCore", "KVMetrics", "KVRedisCommands"]),
    ("KVTracing", ["KVLoop", "KVMetrics", "CCurl"]),
    ("KVLua", ["KVRedisCommands", "CLuaSandbox", "COpenSSL"]),
    ("KVMigration", ["KVRocks", "KVFiles", "KVPlacement"]),
    (
      "KVServer",
      [
        "KVDriver", "KVLoop", "KVProtocol1", "KVMigration", "KVText", "CMalloc", "KVTracing",
        "KVLua",
      ]
    ),
    ("KVRecovery", ["KVDriver", "KVBackup"]),
    ("JepsenHistory", ["KVBase", "KVText"]),
    ("KVSimulator", ["KVRecovery", "KVCoordination", "JepsenHistory"]),
    ("KVClient", ["KVCoordination", "KVLoop", "KVSaga"]),
    ("KVClientFoundation", ["KVClient"]),
    ("KVCommandLine", ["KVClient", "KVMoves", "KVText"]),
    ("KVJSONForms", ["KVCommandLine"]),
    ("KVDashboard", ["KVJSONForms"]),
    ("KVCertificates", ["KVCommand", "KVFiles", "KVTLS", "COpenSSL"]),
    ("KVEtcdImport", ["KVCommandLine", "CCurl"]),
    ("KVRestore", ["KVCommandLine", "KVBackup", "KVFiles"]),
    ("KVArchive", ["KVCommandLine", "KVBackup", "CCurl", "COpenSSL"]),
    ("KVRESP", ["KVBase"]),
    ("KVRedisCommands", ["KVRESP", "KVCommand", "KVPlacement"]),
    ("KVFrontEnd", ["KVClient", "KVAccess"]),
    ("KVEtcdWire", ["KVWire"]),
    ("KVEtcd", ["KVEtcdWire", "KVFrontEnd", "KVGRPC"]),
    ("KVRedisStore", ["KVRedisCommands", "KVFrontEnd"]),
    ("KVRedis", ["KVRedisStore"]),
    ("KVHTTPAPI", ["KVFrontEnd", "KVHTTP", "KVJSONForms"]),
    (
      "kvnode",
      ["KVServer", "KVRecovery", "KVRestore", "KVDashboard", "KVHTTPAPI", "KVRedis", "KVEtcd"]
    ),
    (
      "kvctl",
      [
        "KVJSONForms", "KVRestore", "KVArchive", "KVCertificates", "KVEtcdImport", "KVRESP",
        "CCurl",
      ]
    ),
    ("kvbench", ["KVClient", "KVCommandLine"]),
    ("JepsenNetwork", ["KVBase", "CEpoll"]),
    ("FaultControl", []),
    ("JepsenFaults", ["KVBase", "FaultControl"]),
    ("JepsenTransactions", ["JepsenHistory"]),
    ("JepsenReport", ["JepsenHistory"]),
    ("JepsenSupport", ["KVCommandLine", "JepsenHistory"]),
    ("JepsenCheck", ["JepsenSupport", "JepsenTransactions", "JepsenReport"]),
    ("JepsenSimulation", ["JepsenSupport", "KVSimulator"]),
    ("JepsenCluster", ["JepsenSupport", "KVCertificates", "JepsenNetwork", "JepsenFaults"]),
    ("JepsenCrash", ["JepsenCluster"]),
    ("JepsenRun", ["JepsenCluster", "JepsenCheck", "JepsenReport", "KVSimulator"]),
    ("jepsen-lite", ["JepsenRun", "JepsenCrash", "JepsenCheck", "JepsenSimulation"]),
  ]

  /// Modules that decide and therefore read nothing from the machine: no Foundation, C library,
  /// lock or thread.
  static let cores: Set<String> = [
    "KVCommand", "KVRaft", "KVGossip", "KVPlacement", "KVLeaderless", "KVSaga", "KVLink",
    "KVNodeContract", "KVAccess", "KVHost", "KVCPEngine", "KVAPEngine", "KVWatch",
    "KVMoves", "KVClientCore", "KVCoordination", "KVNodeCore", "KVProtocol1",
  ]

  /// Modules that run in simulation beside the cores: no Foundation or C library either, but locks.
  static let simulated: Set<String> = [
    "KVWire", "KVLog", "KVState", "KVDriver", "KVRecovery", "KVSimulator",
  ]

  /// Modules that call the system: files, sockets, threads, signals.
  static let system: Set<String> = [
    "KVBase", "KVRocks", "KVFiles", "KVLoop", "KVServer", "KVClient", "KVCommandLine", "KVHTTP",
    "KVGRPC", "JepsenSupport", "JepsenCheck", "JepsenSimulation", "JepsenCluster", "JepsenCrash",
    "JepsenRun",
    "JepsenHistory", "JepsenNetwork", "JepsenFaults", "JepsenReport", "JepsenTransactions",
    "kvnode", "kvctl", "kvbench", "jepsen-lite", "KVCertificates", "KVEtcdImport",
    "KVTracing", "KVTLS", "KVRedis", "KVLua", "KVArchive",
  ]
  private static let systemLibraries: Set<String> = ["Glibc", "Musl", "Darwin", "Dispatch"]

  /// What a module may import, directly or through another; nil where the table lacks it.
  static func reachable(from module: String) -> Set<String>? {
    guard let row = table.first(where: { $0.module == module }) else { return nil }
    var all = Set(row.imports)
    for name in row.imports { all.formUnion(reachable(from: name) ?? []) }
    return all
  }

  /// A system library is for the one module that wraps it.
  private static func isOwnSystemLibrary(_ name: String, _ module: String) -> Bool {
    table.contains { $0.module == module && $0.imports.contains(name) }
  }

  static func findings(_ file: SourceFile) -> [Finding] {
    guard file.isSource else { return [] }
    guard let allowed = reachable(from: file.module) else {
      return [file.finding(0, "module \(file.module) is not in the layer table: add its row")]
    }
    var result: [Finding] = []
    for (number, name) in imports(of: file) {
      if let reason = refusal(of: name, in: file.module, allowed: allowed) {
        result.append(file.finding(number, "\(file.module) imports \(name): \(reason)"))
      }
    }
    return result
  }

  private static func refusal(
    of name: String, in module: String, allowed: Set<String>
  ) -> String? {
    if table.contains(where: { $0.module == name }) {
      if name.hasPrefix("C"), !isOwnSystemLibrary(name, module) {
        return "a C library is imported only by the module that wraps it"
      }
      return allowed.contains(name) ? nil : "its row of the layer table does not reach that"
    }
    if name == "Synchronization" {
      return cores.contains(module) ? "a core is pure: state is owned by one worker" : nil
    }
    if name == "Foundation" || name == "FoundationEssentials" {
      return cores.contains(module) || simulated.contains(module)
        ? "what runs in simulation takes values as inputs" : nil
    }
    if systemLibraries.contains(name) {
      return system.contains(module) ? nil : "only modules that call the system may"
    }
    return "there is no such module in the layer table, and no outside packages are used"
  }

  /// What a file imports, by line.
  static func imports(of file: SourceFile) -> [(line: Int, module: String)] {
    var result: [(line: Int, module: String)] = []
    for at in file.code.offsets(of: "import ") {
      let line = file.line(at: at)
      if let name = importedModule(file.code(ofLine: line)) { result.append((line, name)) }
    }
    return result
  }

  /// The module of an import line, whatever stands before `import`.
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

  /// The dependencies that `Package.swift` gives to each module of the table must be those of the
  /// table, or fewer.
  static func manifestFindings(_ file: SourceFile) -> [Finding] {
    guard file.path == "Package.swift" else { return [] }
    return Imports.targets(of: file).flatMap { target -> [Finding] in
      guard let allowed = table.first(where: { $0.module == target.name })?.imports else {
        return []
      }
      return target.dependencies.filter { !allowed.contains($0) }.map {
        file.finding(target.line, "\(target.name) depends on \($0): not in its row")
      }
    }
  }
}
