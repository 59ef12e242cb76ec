import Foundation
import Testing

/// Real nodes on loopback: each a process with its data directory in one scratch folder.
final class RealNodes {
  /// Far more than anything here takes, on a busy machine too.
  private static let patience: TimeInterval = 120

  let folder: String
  let ids: ClosedRange<Int>
  private let ports: [UInt16]
  private var processes: [Int: Process] = [:]
  /// A shell command that runs before each start of a node, in the node's process.
  var prelude = ":"
  var extraFlags: [String] = []
  /// The nodes whose entry in `--peers` is a wildcard address.
  var wildcards: [Int] = []

  init(_ ids: ClosedRange<Int> = 1...3) throws {
    self.ids = ids
    folder = FileManager.default.temporaryDirectory.path + "/advice-\(UUID().uuidString)"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    ports = try Self.freePorts(ids.count)
  }

  deinit {
    for (_, process) in processes where process.isRunning {
      kill(process.processIdentifier, SIGKILL)
      process.waitUntilExit()
    }
    try? FileManager.default.removeItem(atPath: folder)
  }

  func directory(_ id: Int) -> String { "\(folder)/n\(id)" }
  func address(_ id: Int) -> String { "127.0.0.1:\(ports[id - ids.lowerBound])" }

  private func peer(_ id: Int) -> String {
    "\(id)=" + (wildcards.contains(id) ? "0.0.0.0:\(ports[id - ids.lowerBound])" : address(id))
  }

  // MARK: Nodes

  /// Starts a node, and returns once it listens. `members`: those of its `--peers`; `joining`: the
  /// node of its `--join`.
  func start(
    _ id: Int, of members: ClosedRange<Int>? = nil, in directory: String? = nil,
    partitions: Int = 4, joining: Int? = nil
  ) throws {
    try run(id, of: members, in: directory, partitions: partitions, joining: joining)
    try awaitText("listening on", of: id)
  }

  func startAll() throws {
    for id in ids { try start(id) }
    try awaitReady()
  }

  /// Starts a node that must end by itself: what it said.
  func refusal(
    of id: Int, members: ClosedRange<Int>? = nil, in directory: String? = nil,
    partitions: Int = 4, joining: Int? = nil
  ) throws -> String {
    let process = try run(id, of: members, in: directory, partitions: partitions, joining: joining)
    try wait("the end of node \(id)") { !process.isRunning }
    #expect(process.terminationStatus == 1, "\(text(of: id))")
    return text(of: id)
  }

  @discardableResult
  func run(
    _ id: Int, of members: ClosedRange<Int>? = nil, in directory: String? = nil,
    partitions: Int = 4,
    joining: Int? = nil
  ) throws -> Process {
    #expect(processes[id]?.isRunning != true, "node \(id) runs already")
    let log = logPath(id)
    try Data().write(to: URL(filePath: log))
    let process = Process()
    process.executableURL = URL(filePath: "/bin/sh")
    process.arguments = [
      "-c", prelude + #"; exec "$0" "$@""#, try Self.tool("kvnode").path,
      "--id", "\(id)", "--peers",
      (members ?? ids).map(peer).joined(separator: ","), "--data-dir",
      directory ?? self.directory(id), "--partitions", "\(partitions)",
    ]
    process.arguments? += extraFlags
    if let joining { process.arguments? += ["--join", address(joining)] }
    process.standardOutput = try FileHandle(forWritingTo: URL(filePath: log))
    process.standardError = process.standardOutput
    try process.run()
    processes[id] = process
    return process
  }

  /// In good order.
  func stop(_ id: Int) throws {
    let process = try #require(processes[id])
    process.terminate()
    try wait("the stop of node \(id)") { !process.isRunning }
    #expect(process.terminationStatus == 0, "\(text(of: id))")
  }

  /// As a snapshot of its disk would be, whether it runs or not.
  func copyDirectory(of id: Int, as name: String) throws -> String {
    let running = processes[id].flatMap { $0.isRunning ? $0.processIdentifier : nil }
    if let running { try suspend(running) }
    defer { if let running { kill(running, SIGCONT) } }
    try FileManager.default.copyItem(atPath: directory(id), toPath: "\(folder)/\(name)")
    return "\(folder)/\(name)"
  }

  /// The node goes on by itself after so long.
  func stall(_ id: Int, seconds: TimeInterval) throws {
    let process = try #require(processes[id]).processIdentifier
    try suspend(process)
    DispatchQueue.global().asyncAfter(deadline: .now() + seconds) { kill(process, SIGCONT) }
  }

  /// A thread stops only when its system call has ended.
  private func suspend(_ process: pid_t) throws {
    kill(process, SIGSTOP)
    let threads = "/proc/\(process)/task"
    try wait("the suspension of process \(process)") {
      ((try? FileManager.default.contentsOfDirectory(atPath: threads)) ?? []).allSatisfy {
        let stat = try? FileHandle(forReadingAtPath: "\(threads)/\($0)/stat")?.read(upToCount: 64)
        return stat.map { String(decoding: $0, as: UTF8.self).contains(") T ") } ?? true
      }
    }
  }

  func stopAll() throws { for id in ids where processes[id]?.isRunning == true { try stop(id) } }

  func awaitText(_ part: String, of id: Int) throws {
    try wait("'\(part)' of node \(id)") {
      text(of: id).contains(part) || processes[id]?.isRunning != true
    }
    try #require(text(of: id).contains(part), "\(text(of: id))")
  }

  func text(of id: Int) -> String {
    (try? String(contentsOfFile: logPath(id), encoding: .utf8)) ?? ""
  }

  private func logPath(_ id: Int) -> String { "\(folder)/n\(id).txt" }

  func wait(_ what: String, until isTrue: () throws -> Bool) throws {
    let end = Date() + Self.patience
    while try !isTrue() {
      try #require(Date() < end, "waited for \(what) in vain")
      usleep(20_000)
    }
  }

  // MARK: kvctl

  func ask(_ words: String...) throws -> (code: Int32, text: String) {
    let endpoints = ids.map(address).joined(separator: ",")
    return try Self.run("kvctl", ["--endpoints", endpoints, "--timeout", "1m"] + words)
  }

  /// To its end: what it wrote to both outputs.
  static func run(_ name: String, _ words: [String]) throws -> (code: Int32, text: String) {
    let asking = Process()
    let output = Pipe()
    asking.executableURL = try tool(name)
    asking.arguments = words
    asking.standardOutput = output
    asking.standardError = output
    try asking.run()
    let data = output.fileHandleForReading.readDataToEndOfFile()
    asking.waitUntilExit()
    return (asking.terminationStatus, String(decoding: data, as: UTF8.self))
  }

  /// Until no replica is on its way.
  func awaitMoves() throws {
    try wait("the end of all moves") {
      guard let said = try? ask("members"), said.code == 0 else { return false }
      return !said.text.contains("Replica moves") && !said.text.contains("not met yet")
    }
  }

  /// Node 3 comes back as a new incarnation, in the directory `new`.
  func replaceThird() throws {
    let replaced = try ask("members", "replace", "3")
    try #require(replaced.code == 0, "\(replaced.text)")
    try start(3, in: folder + "/new", joining: 1)
    try awaitReady()
    try awaitMoves()
  }

  /// Until every node says that all writes of ap keyspaces are stable.
  func awaitStableTime() throws {
    try wait("the stable time") {
      let status = try? ask("status", "--output", "json")
      return status?.text.ranges(of: #""stable_lag_ms":0"#).count == ids.count
    }
  }

  func awaitReady() throws {
    let health = try ask("health", "--wait", "100s")
    try #require(health.code == 0, "\(health.text)")
  }

  func put(_ key: String) throws {
    let put = try ask("put", key, "v-\(key)")
    try #require(put.code == 0, "\(put.text)")
  }

  func expect(_ keys: [String]) throws {
    for key in keys {
      let got = try ask("get", key)
      #expect(got.code == 0 && got.text.contains("v-\(key)"), "\(key): \(got.text)")
    }
  }

  // MARK: The machine

  /// Beside the program that runs the tests, or above it.
  static func tool(_ name: String) throws -> URL {
    var folder = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()
    for _ in 0..<4 {
      folder.deleteLastPathComponent()
      let tool = folder.appending(path: name)
      if FileManager.default.isExecutableFile(atPath: tool.path) { return tool }
    }
    throw CocoaError(.fileNoSuchFile)
  }

  /// All held at once, so that they differ.
  private static func freePorts(_ count: Int) throws -> [UInt16] {
    var descriptors: [Int32] = []
    defer { for descriptor in descriptors { close(descriptor) } }
    return try (0..<count).map { _ in
      let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
      descriptors.append(descriptor)
      var address = sockaddr_in()
      address.sin_family = sa_family_t(AF_INET)
      address.sin_addr.s_addr = in_addr_t(0x7f00_0001).bigEndian
      var length = socklen_t(MemoryLayout<sockaddr_in>.size)
      let status = unsafe withUnsafeMutablePointer(to: &address) {
        unsafe $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
          unsafe bind(descriptor, $0, length) | getsockname(descriptor, $0, &length)
        }
      }
      try #require(status == 0)
      return UInt16(bigEndian: address.sin_port)
    }
  }
}
