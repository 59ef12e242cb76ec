internal import KVBase
internal import KVNodeContract
internal import KVNodeCore

/// A core's pending outputs. The driver's parts use it to pass results to the core and to start
/// background jobs. A subclass holds the core.
class CoreRunner<IO: WorkerIO> {
  /// The core calls nothing outside itself, so accesses to it and to its outputs cannot conflict
  /// and need no run-time checks.
  @safe @exclusivity(unchecked) final var outputs = NodeOutputs()
  /// Whether `finishTurn` must run. It must be set whenever the core or `outputs` may have changed.
  @safe @exclusivity(unchecked) final var needsTurn = true
  /// Bytes of the replies that have left `outputs` for the host, which has not sent them yet.
  @safe @exclusivity(unchecked) final var unsentBytes = 0
  unowned let io: IO

  init(io: IO) { self.io = io }

  final func step(_ input: NodeInput) { step(input, now: io.now) }

  func step(_: NodeInput, now _: Now) { needsTurn = true }
  /// See `NodeCore.heldReadBytes`.
  var heldReadBytes: Int { 0 }
  var freeDiskBytes: UInt64 { 0 }
  func withLoad(_: (inout LoadSampler) -> Void) {}

  /// Runs the blocking `work` outside the event loop, then `next` with its result on the event
  /// loop. A storage error in either one stops the node.
  final func inBackground<Value>(
    _ kind: JobKind, _ work: @escaping () throws(StorageError) -> Value,
    then next: @escaping (Value) throws(StorageError) -> Void
  ) {
    io.submit(Job(kind: kind, work: work, next: next))
  }
}

final class NodeRunner<IO: WorkerIO>: CoreRunner<IO> {
  @safe @exclusivity(unchecked) var core: NodeCore

  init(_ core: NodeCore, io: IO) {
    self.core = core
    super.init(io: io)
  }

  override func step(_ input: NodeInput, now: Now) {
    core.step(input, now: now, into: &outputs)
    needsTurn = true
  }

  override var heldReadBytes: Int { core.heldReadBytes }
  override var freeDiskBytes: UInt64 { core.freeDiskBytes }
  override func withLoad(_ body: (inout LoadSampler) -> Void) { body(&core.load) }
}

final class WorkerRunner<IO: WorkerIO>: CoreRunner<IO> {
  @safe @exclusivity(unchecked) var core: PartitionWorker

  init(_ core: PartitionWorker, io: IO) {
    self.core = core
    super.init(io: io)
  }

  override func step(_ input: NodeInput, now: Now) {
    core.step(input, now: now, into: &outputs)
    needsTurn = true
  }

  override var heldReadBytes: Int { core.heldReadBytes }
  override var freeDiskBytes: UInt64 { core.freeDiskBytes }
  override func withLoad(_ body: (inout LoadSampler) -> Void) { body(&core.load) }
}

private final class Job<Value>: BackgroundJob {
  private var work: (() throws(StorageError) -> Value)?
  private let next: (Value) throws(StorageError) -> Void
  private var result: Result<Value, StorageError>?

  init(
    kind: JobKind, work: @escaping () throws(StorageError) -> Value,
    next: @escaping (Value) throws(StorageError) -> Void
  ) {
    self.work = work
    self.next = next
    super.init(kind: kind)
  }

  override func run() {
    // Release the closure on this thread, because it may pin a view of the store.
    result = work.take().map { Result(catching: $0) }
  }

  override func finish() throws(StorageError) {
    guard let result = result.take() else {
      preconditionFailure("a \(kind) job was completed twice or before it had run")
    }
    try next(result.get())
  }
}
