internal import Glibc
internal import KVFiles

/// Finds how much memory the process may use: that of the machine, or the lowest limit of the
/// process's cgroup and its ancestors. See cgroups(7) and proc(5) for the files.
package struct MemoryLimit {
  /// The rest of a larger file is ignored. A host of many containers has a long list of mounts.
  private static let fileBytes = 4 << 20

  /// Returns an empty text for a file that cannot be read.
  let read: (_ path: String) -> String

  static var system: MemoryLimit {
    MemoryLimit { String(decoding: (try? Files.read($0, limit: fileBytes)) ?? [], as: UTF8.self) }
  }

  package static var currentBytes: Int {
    system.bytes(physical: sysconf(Int32(_SC_PHYS_PAGES)) * Int(getpagesize()))
  }

  func bytes(physical: Int) -> Int {
    // LXC shows a container's limit here.
    var limits = [number(after: "MemTotal:", in: "/proc/meminfo").map { $0 << 10 }]
    for directory in cgroupDirectories {
      // Without a limit, version 2 has the word "max", and version 1 a huge number.
      for name in ["memory.max", "memory.high", "memory.limit_in_bytes"] {
        limits.append(lines(of: "\(directory)/\(name)").first.flatMap { Int($0) })
      }
      // Version 1 also reports the limits of the ancestors that a container cannot see.
      limits.append(number(after: "hierarchical_memory_limit", in: directory + "/memory.stat"))
    }
    return limits.compactMap { $0 }.filter { $0 > 0 }.reduce(physical, min)
  }

  /// The directories of the process's cgroups and of their visible ancestors.
  var cgroupDirectories: [String] {
    var directories: [String] = []
    for line in lines(of: "/proc/self/mountinfo") {
      let fields = line.split(separator: " ")
      guard let path = cgroup(in: Array(fields.dropFirst(6).drop { $0 != "-" })) else { continue }
      var directory = String(fields[4])
      directories.append(directory)
      // A container's mount can start below the root of the hierarchy.
      let root = fields[3].split(separator: "/")
      guard path.starts(with: root) else { continue }
      for name in path.dropFirst(root.count) {
        directory += "/\(name)"
        directories.append(directory)
      }
    }
    return directories
  }

  /// Returns the path of the process's cgroup in a file system, if that can have memory limits.
  /// `fileSystem` ends a line of `mountinfo`: a dash, the type, the source and the options.
  private func cgroup(in fileSystem: [Substring]) -> [Substring]? {
    func hasMemory(_ list: Substring) -> Bool { list.split(separator: ",").contains("memory") }
    guard fileSystem.count == 4 else { return nil }
    let isVersion2 = fileSystem[1] == "cgroup2"
    guard isVersion2 || fileSystem[1] == "cgroup" && hasMemory(fileSystem[3]) else { return nil }
    for line in lines(of: "/proc/self/cgroup") {
      let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
      guard fields.count == 3, isVersion2 ? fields[0] == "0" : hasMemory(fields[1]) else {
        continue
      }
      return fields[2].split(separator: "/")
    }
    return nil
  }

  private func lines(of path: String) -> [Substring] { read(path).split(separator: "\n") }

  private func number(after name: Substring, in path: String) -> Int? {
    let words = read(path).split(whereSeparator: \.isWhitespace)
    return words.drop { $0 != name }.dropFirst().first.flatMap { Int($0) }
  }
}
