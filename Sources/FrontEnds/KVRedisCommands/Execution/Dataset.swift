internal import KVBase
package import KVCommand
internal import KVNodeContract
internal import KVPlacement
internal import KVRESP

/// A database as the commands of one job see it: the applied state, the unapplied entries, and the
/// job's own writes. It checks grants, saga locks, expiry and limits at each access.
///
/// A command that throws is rolled back, so it may write before it has checked everything. Some
/// errors also set `interruption`, which ends the whole script or transaction.
package final class Dataset {
  /// The reason why the current command, script or transaction must be rolled back as a whole.
  enum Interruption {
    case read(ReadFailure)
    case refused(CommandError)
    case tooLarge(CommandError)
    case diskFull
  }

  /// A job that exceeds this work leaves the event loop. See `UnitLimits.work`.
  static var inlineWork: Int { 4 << 20 }
  /// A job keeps this many stored pages of up to `nodeBytes`, which its searches pass repeatedly.
  private static var cachedNodes: Int { 16_384 }
  private static var nodeBytes: Int { 1024 }

  let context: RedisJob.Context
  let reader: any DatabaseReader
  private let scripts: (any ScriptEngine)?
  var receivers: RedisJobRunner.Receivers?
  private(set) var entry: RedisEntry
  /// The settings of the current call. A script changes the protocol for its own commands.
  var isRESP3 = false
  var rights: RedisCall.Rights?
  var mayWrite = true
  var isBlocked = false
  /// `charge` reads the unchecked properties for every element. No access to them spans a call that
  /// could reach this object.
  @safe @exclusivity(unchecked) var limits = UnitLimits.small
  var random: SeededRandom
  var interruption: Interruption?
  /// The commands that put back the elements that blocking pops have taken.
  var undo: [[Bytes]] = []
  /// The strongest removal among the current unit's commands that have changed data.
  private(set) var removal: Removal?
  /// Whether a command has relied on an expiry that no entry has made permanent yet.
  var needsEntry = false
  @safe @exclusivity(unchecked) private(set) var work = 0
  /// The earliest time that the next script may see.
  private(set) var nextScriptMicroseconds: UInt64
  @safe @exclusivity(unchecked) private var unit = (
    journal: WriteJournal(), work: 0, changes: 0, addsData: false
  )
  @safe @exclusivity(unchecked) private var command = (journal: WriteJournal(), memory: 0)
  /// Counts the writes and messages that have not been rolled back.
  private var changes = 0
  private var nodes: [Bytes: Bytes] = [:]

  package init(
    _ reader: any DatabaseReader, _ context: RedisJob.Context, scripts: (any ScriptEngine)?
  ) {
    self.reader = reader
    self.context = context
    self.scripts = scripts
    nextScriptMicroseconds = max(context.scriptMicroseconds, context.wallMilliseconds &* 1000)
    random = SeededRandom(seed: context.seed)
    entry = RedisEntry(keyspace: context.keyspace)
    entry.nextCollection = max(
      context.unapplied.last?.nextCollection ?? 0,
      context.summary?.nextCollection ?? RedisRow.firstCollection)
  }

  // MARK: Running commands

  /// Starts a command, script or transaction.
  func beginUnit() {
    unit.journal.begin(at: entry)
    bytesBeforeUnit = effectBytes
    undo = []
    removal = nil
    unit.work = work
    unitMicroseconds = 0
    unit.changes = changes
    unit.addsData = entry.addsData
    interruption = nil
  }

  private(set) var bytesBeforeUnit = 0
  var hasUnitChanged: Bool { changes > unit.changes }

  func rollBackUnit() {
    unit.journal.rollBack(&entry)
    changes = unit.changes
    entry.addsData = unit.addsData
    entry.flushes = false
  }

  /// Runs a command on stored data. Blocking commands return at once, as inside `MULTI`.
  func run(_ arguments: [Bytes]) -> RESPValue {
    do { return run(try CommandTable.resolve(arguments), arguments) } catch { return error.reply }
  }

  func run(_ spec: CommandSpec, _ arguments: [Bytes]) -> RESPValue {
    let before = changes
    command.journal.begin(at: entry)
    command.memory = 0
    do throws(CommandError) {
      guard let body = spec.body else { throw CommandError("ERR '\(spec.name)' uses no keys") }
      guard !spec.addsData || !context.isDiskFull else { throw interrupt(.diskFull) }
      guard arguments.allSatisfy({ $0.count <= Limits.valueBytes }) else { throw .valueSize }
      try charge(arguments.reduce(1024) { $0 + 512 + $1.count })
      let reply = try body(arguments, self)
      if changes > before {
        entry.addsData = entry.addsData || spec.addsData
        if let own = spec.removal { removal = max(own, removal ?? own) }
      } else if spec.isWrite, !spec.runsScript, rights != nil,
        case let keys = spec.keys(in: arguments),
        let last = keys.last, !keys.contains(where: { permits(.write, $0) })
      {
        try require(.write, last)
      }
      return reply
    } catch {
      // A script keeps the writes of its earlier commands, which have restarted the journal.
      guard !spec.runsScript else { return error.reply }
      command.journal.rollBack(&entry)
      changes = before
      return error.reply
    }
  }

  /// Records the reason, and returns the error with which the command must stop.
  func interrupt(_ reason: Interruption) -> CommandError {
    if interruption == nil { interruption = reason }
    return CommandError("ERR the command was interrupted")
  }

  // MARK: Limits

  /// A read in the background may need a file.
  private var readWork: Int { context.isInline ? 512 : 4096 }

  /// Counts work whose size the arguments and the rows that are read do not bound.
  func charge(_ bytes: Int) throws(CommandError) {
    work += bytes
    if context.isInline, work > Self.inlineWork { throw interrupt(.read(.wouldBlock)) }
    guard work - unit.work <= limits.work else { throw interrupt(.tooLarge(.tooMuchWork)) }
  }

  /// Counts memory that the current command keeps until it returns.
  func chargeMemory(_ bytes: Int) throws(CommandError) {
    command.memory += bytes
    guard command.memory <= limits.memoryBytes else { throw interrupt(.tooLarge(.tooMuchWork)) }
    try charge(bytes)
  }

  /// Leaves the event loop.
  func requireBlockingThread() throws(CommandError) {
    if context.isInline { throw interrupt(.read(.wouldBlock)) }
  }

  /// The work that a microsecond of a script's CPU time counts as.
  static var workPerMicrosecond: Int { 1024 }

  /// The CPU time of the scripts in the current command or transaction.
  private(set) var unitMicroseconds = 0

  /// Counts a script's CPU time. The script has its own limit, so only later commands can fail.
  func count(microseconds: Int) {
    unitMicroseconds += microseconds
    work += microseconds * Self.workPerMicrosecond
  }

  /// Returns a later time than any earlier script has seen, in microseconds since 1970.
  func takeScriptTime() -> UInt64 {
    defer { nextScriptMicroseconds += 1 }
    return nextScriptMicroseconds
  }

  func requireScripts() throws(CommandError) {
    guard let rights, !rights.mayUseScripts else { return }
    let message = "NOPERM permission denied: the user '\(rights.user)' may not use scripts"
    throw interrupt(.refused(CommandError(message)))
  }

  /// Leaves the event loop, because the engine blocks.
  func scriptEngine() throws(CommandError) -> any ScriptEngine {
    try requireScripts()
    try requireBlockingThread()
    guard let scripts else { throw CommandError("ERR this node has no Lua interpreter") }
    return scripts
  }

  var effectBytes: Int {
    entry.writes.bytes + 8 * entry.emptied.count + (entry.messages.isEmpty ? 0 : messageBytes)
  }
  private var messageBytes: Int { messageTotals[entry.messages.count - 1] }
  /// The size of the messages up to and including each one.
  private var messageTotals: [Int] = []

  private func didChange(bytes: Int) throws(CommandError) {
    changes += 1
    guard mayWrite else { throw interrupt(.refused(.readOnlyCall)) }
    guard effectBytes <= limits.transientBytes, entry.writes.all.count <= UnitLimits.writes else {
      throw interrupt(.tooLarge(limits.writesTooLarge))
    }
    try charge(bytes + 64)
  }

  // MARK: Grants

  func permits(_ permission: Grant.Permission, _ key: Bytes) -> Bool {
    guard let rights else { return true }
    return (permission == .read ? rights.readable : rights.writable).contains(where: key.hasPrefix)
  }

  /// A grant that covers `key` also covers every key that starts with it.
  func require(_ permission: Grant.Permission, _ key: Bytes) throws(CommandError) {
    guard !permits(permission, key) else { return }
    throw interrupt(.refused(.denied(permission, key, user: rights?.user ?? "")))
  }

  private func admit(_ permission: Grant.Permission, _ key: Bytes) throws(CommandError) {
    guard (1...Limits.keyBytes).contains(key.count) else { throw .keySize }
    try require(permission, key)
    if let (own, count) = context.shard, Ring.partition(of: key, partitions: count) != own {
      throw interrupt(.refused(.crossSlot))
    }
  }

  // MARK: Keys

  /// Returns `nil` if the key is absent or overdue. The record's deadline includes that of a lease.
  func record(_ key: Bytes) throws(CommandError) -> Record? {
    try admit(.read, key)
    if mayWrite, reader.claim(on: key) == .lock { throw interrupt(.refused(.usedBySaga)) }
    let record = try current(key)
    try chargeMemory(record?.value.count ?? 0)
    return record
  }

  /// Throws `wrongType` for a collection.
  func string(_ key: Bytes) throws(CommandError) -> Record? {
    let record = try record(key)
    guard record?.isCollection != true else { throw .wrongType }
    return record
  }

  /// Replaces the key. Pass a changed result of `record` to keep the key's lifetime.
  func put(_ key: Bytes, _ record: Record, isAddition: Bool = false) throws(CommandError) {
    try admit(.write, key)
    guard record.value.count <= Limits.valueBytes else { throw .valueSize }
    guard reader.claim(on: key) < (record.isCollection ? .writeIntent : .lock) else {
      throw interrupt(.refused(.usedBySaga))
    }
    // The read fails if a transaction has locked the key.
    if context.hasLocks { _ = try current(key) }
    var write = RedisWrites.Write(key, isRow: false, record)
    write.isAddition = isAddition
    try store(write)
  }

  /// Returns whether the key existed. It needs no permission to read. A collection's pages are
  /// reclaimed later, also if `put` replaces it.
  @discardableResult func delete(_ key: Bytes) throws(CommandError) -> Bool {
    try admit(.write, key)
    guard reader.claim(on: key) != .lock else { throw interrupt(.refused(.usedBySaga)) }
    guard try current(key) != nil else { return false }
    try store(RedisWrites.Write(key, isRow: false, nil))
    return true
  }

  func publish(_ payload: Bytes, to channel: Bytes) throws(CommandError) {
    try admit(.write, channel)
    messageTotals.removeLast(messageTotals.count - entry.messages.count)
    messageTotals.append((messageTotals.last ?? 0) + 32 + channel.count + payload.count)
    entry.messages.append(RedisEntry.Message(channel: channel, payload: payload))
    try didChange(bytes: payload.count)
    // A subscriber's node gets all messages of an entry in one response.
    guard messageBytes <= RedisCallLimits.writtenBytes else {
      throw interrupt(.tooLarge(.messagesTooLarge))
    }
  }

  /// Makes the entry delete all keys. It must have no other effect.
  func flush() throws(CommandError) {
    entry.flushes = true
    try didChange(bytes: 0)
  }

  /// Like `record`, without any check.
  func current(_ key: Bytes) throws(CommandError) -> Record? {
    if let written = unapplied(key, isRow: false) { return live(key, written) }
    let record = try read { () throws(ReadFailure) in try reader.record(key) }
    try charge(readWork + (record?.value.count ?? 0))
    return live(key, record)
  }

  /// Hides an overdue record. That is permanent once any entry with the job's time has committed.
  func live(_ key: Bytes, _ record: Record?) -> Record? {
    guard let record, record.deadline != 0, record.deadline.isDue(at: context.time),
      reader.claim(on: key) == .none
    else { return record }
    if !record.deadline.isDue(at: context.appliedTime) { needsEntry = true }
    return nil
  }

  // MARK: Pages

  func newCollectionID() -> UInt64 {
    entry.nextCollection += 1
    return entry.nextCollection - 1
  }

  func page(_ number: UInt64, of collection: UInt64) throws(CommandError) -> Bytes? {
    let name = RedisRow.page(number, of: collection)
    if let written = unapplied(name, isRow: true) {
      try charge(256)
      return written?.value
    }
    if let page = nodes[name] {
      try charge(256 + page.count)
      return page
    }
    let page = try read { () throws(ReadFailure) in try reader.row(name) }
    try charge(readWork + (page?.count ?? 0))
    if nodes.count >= Self.cachedNodes { nodes.removeAll(keepingCapacity: true) }
    if let page, page.count <= Self.nodeBytes { nodes[name] = page.detached() }
    return page
  }

  /// `nil` deletes the page. A page has at most `Limits.valueBytes`. The command must also write
  /// the collection's head, because the pages of a collection without one are reclaimed.
  func setPage(_ number: UInt64, of collection: UInt64, to page: Bytes?) throws(CommandError) {
    guard (page?.count ?? 0) <= Limits.valueBytes else { throw .valueSize }
    let record = page.map { Record(version: .zero, value: $0) }
    try store(RedisWrites.Write(RedisRow.page(number, of: collection), isRow: true, record))
  }

  /// Reports that the collection's last page was deleted. Its ID must not be used again.
  func emptied(_ collection: UInt64) { entry.emptied.append(collection) }

  // MARK: Layers

  /// The newest write that the reader does not have, if there is one.
  func unapplied(_ name: Bytes, isRow: Bool) -> Record?? {
    if let at = entry.writes.position(of: name, isRow: isRow) {
      return .some(entry.writes.all[at].record)
    }
    return context.unappliedWrite(of: name, isRow: isRow)
  }

  func read<Value>(_ body: () throws(ReadFailure) -> Value) throws(CommandError) -> Value {
    do { return try body() } catch { throw interrupt(.read(error)) }
  }

  private func store(_ write: consuming RedisWrites.Write) throws(CommandError) {
    let bytes = write.record?.value.count ?? 0
    // A small collection needs no ID, but `DatabaseSummary.hasOnlyStrings` must become false.
    if write.isRow || write.record?.isCollection == true {
      entry.nextCollection = max(entry.nextCollection, RedisRow.firstCollection + 1)
    }
    if let at = entry.writes.position(of: write.name, isRow: write.isRow) {
      let old = entry.writes.all[at]
      unit.journal.willReplace(old, at: at)
      command.journal.willReplace(old, at: at)
      write.isAddition = write.isAddition && old.isAddition
      entry.writes.replace(at: at, by: write)
    } else {
      entry.writes.append(write)
    }
    try didChange(bytes: bytes)
  }
}
