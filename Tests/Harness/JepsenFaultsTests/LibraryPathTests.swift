import Foundation
import TestSupport
import Testing

@testable import JepsenFaults

@Suite(.ownProcess) struct LibraryPathTests {
  @Test func theLibraryLoadsFromAPathThatTheLoaderWouldSplit() throws {
    let rig = try Rig()
    let library = rig.folder + "/my faults:1.so"
    try FileManager.default.copyItem(atPath: rig.handle.library, toPath: library)
    let handle = try FaultHandle(folder: rig.folder + "/other", root: rig.root, library: library)
    let probe = try Probe(environment: handle.environment)
    defer { probe.kill() }
    #expect(try probe.say("sleep 0") == "ok 0")
    #expect(handle.process == probe.pid)
  }
}
