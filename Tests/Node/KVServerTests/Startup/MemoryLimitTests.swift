import Testing

@testable import KVServer

@Suite struct MemoryLimitTests {
  private let version2 = "30 25 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"

  private func limit(_ mounts: String, _ cgroups: String, _ files: [String: String]) -> Int {
    var files = files
    files["/proc/self/mountinfo"] = "25 1 8:1 / / rw - ext4 /dev/sda rw\n" + mounts
    files["/proc/self/cgroup"] = cgroups
    return MemoryLimit { [files] in files[$0, default: ""] }.bytes(physical: 9_000)
  }

  @Test(arguments: [("max 100000\n", 12), ("450000 100000\n", 4), ("500 100000\n", 1)])
  func processorsAreLimitedByAffinityAndQuota(quota: String, count: Int) {
    let files: [String: String] = [
      "/proc/self/mountinfo": version2, "/proc/self/cgroup": "0::/a\n", "/cg/a/cpu.max": quota,
      "/proc/self/status": "Name:\tkvnode\nCpus_allowed:\tf,000000ff\n",
    ]
    #expect(ProcessorLimit.count(MemoryLimit { files[$0, default: ""] }) == count)
  }

  @Test func withoutALowerLimitTheMachineCounts() {
    #expect(limit("- cgroup2 a b\n" + version2, "0\n", [:]) == 9_000)
    #expect(limit("", "", ["/proc/meminfo": "MemTotal:   4 kB\nMemFree: 1 kB\n"]) == 4_096)
    for text in ["max\n", "10000\n", "-1\n", "18446744073709551615\n"] {
      #expect(limit(version2, "0::/\n", ["/cg/memory.max": text]) == 9_000)
    }
  }

  @Test(arguments: ["/cg", "/cg/a", "/cg/a/b:c"], ["memory.max", "memory.high"])
  func theLowestLimitOfTheAncestorsCounts(directory: String, name: String) {
    var files = ["/cg/a/b:c/memory.max": "800\n", "/cg/other/memory.max": "1\n"]
    files["\(directory)/\(name)"] = "500\n"
    #expect(limit(version2, "1:cpu:/other\n0::/a/b:c\n", files) == 500)
  }

  @Test func aVersion1ContainerSeesOnlyItsPartOfTheHierarchy() {
    let mounts = version2 + "40 36 0:36 /docker/1 /memory ro - cgroup cgroup rw,cpu,memory\n"
    let cgroups = "5:pids:/\n4:cpu,memory:/docker/1/node\n0::/\n"
    var files = ["/memory/memory.limit_in_bytes": "9223372036854771712\n"]
    #expect(limit(mounts, cgroups, files) == 9_000)
    files["/memory/node/memory.limit_in_bytes"] = "700\n"
    #expect(limit(mounts, cgroups, files) == 700)
    files["/memory/memory.stat"] = "cache 5\nhierarchical_memory_limit 600\n"
    #expect(limit(mounts, cgroups, files) == 600)
  }
}
