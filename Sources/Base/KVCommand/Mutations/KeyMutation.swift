package import KVBase

/// A change to the record of a single key.
///
/// Each kind of mutation is defined in its own file (`KeyMutation+Put.swift`, …), which contains
/// its fields, encoding, limits, requirements and effect. This file lists the kinds and dispatches
/// to them. For ordinary cp writes, the higher layers treat a `KeyMutation` as opaque:
/// `ClientOperation.mutate`, `CommandBody.mutate`, the node's router (`Command.target`) and
/// `StateMachines.apply`. `StateMachines.apply` reads the record if `needsRecord` is true, computes
/// the `effect` and writes it. The mutation's result is a case of `CommandResult`, and the result's
/// `conclusion` classifies it for the client.
///
/// docs/internals/adding-a-mutation.md lists the files to change for a new kind.
package enum KeyMutation: Hashable, Sendable {
  case put(Put)
  case delete(Delete)
  case add(Add)
  case append(Append)

  /// The kind byte in an encoded command. Values from 16 up are used by commands that are not key
  /// mutations. The case names appear in messages.
  package enum Kind: UInt8, Sendable, CaseIterable {
    case put = 1
    case delete = 2
    case add = 3
    case append = 4
  }

  package var kind: Kind {
    switch self {
    case .put: .put
    case .delete: .delete
    case .add: .add
    case .append: .append
    }
  }

  package var name: String { "\(kind)" }

  /// Encodes a u8 kind followed by the fields, for a mutation that is stored outside a `Command`.
  package func encodeWithKind(into writer: inout ByteWriter) {
    writer.append(kind.rawValue)
    encode(into: &writer)
  }

  package init(withKindFrom reader: inout ByteReader) throws(WireError) {
    let kind: Kind = try reader.readCase(what: "mutation")
    try self.init(kind, from: &reader)
  }

  func encode(into writer: inout ByteWriter) {
    switch self {
    case .put(let put): put.encode(into: &writer)
    case .delete(let delete): delete.encode(into: &writer)
    case .add(let add): add.encode(into: &writer)
    case .append(let append): append.encode(into: &writer)
    }
  }

  init(_ kind: Kind, from reader: inout ByteReader) throws(WireError) {
    switch kind {
    case .put: self = .put(try Put(from: &reader))
    case .delete: self = .delete(try Delete(from: &reader))
    case .add: self = .add(try Add(from: &reader))
    case .append: self = .append(try Append(from: &reader))
    }
  }

  /// A message that explains why the mutation is invalid, or `nil` if it is valid.
  package var problem: String? {
    switch self {
    case .put(let put): put.problem
    case .delete(let delete): delete.problem
    case .add(let add): add.problem
    case .append(let append): append.problem
    }
  }

  /// Whether the effect depends on the current record. An unconditional put needs no read.
  package var needsRecord: Bool {
    switch self {
    case .put(let put): put.needsRecord
    case .delete(let delete): delete.needsRecord
    case .add(let add): add.needsRecord
    case .append(let append): append.needsRecord
    }
  }

  /// Whether the mutation is only meaningful if all replicas apply the same mutations in the same
  /// order. An ap keyspace has no such order and rejects these mutations.
  package var needsConsensus: Bool {
    switch self {
    case .put(let put): put.needsConsensus
    case .delete(let delete): delete.needsConsensus
    case .add(let add): add.needsConsensus
    case .append(let append): append.needsConsensus
    }
  }

  /// A message that explains why ap keyspaces do not support this mutation and suggests an
  /// alternative; `nil` if they support it.
  package var problemWithoutConsensus: String? {
    guard needsConsensus else { return nil }
    let advice =
      switch self {
      case .put(let put): put.adviceWithoutConsensus
      case .delete(let delete): delete.adviceWithoutConsensus
      case .add(let add): add.adviceWithoutConsensus
      case .append(let append): append.adviceWithoutConsensus
      }
    let what =
      switch kind {
      case .put, .delete: "conditional \(name)"
      case .add: "counters"
      case .append: name
      }
    let subject: String = kind == .add ? "this keyspace does" : "ap keyspaces do"
    return "\(subject) not support \(what): \(advice), or use a cp keyspace"
  }

  /// Computes the effect of applying the mutation as the log entry at `index`. `current` is the
  /// key's record; it is `nil` if the record is absent or `needsRecord` is false. The function is
  /// pure, so all replicas compute the same effect.
  package func effect(on current: Record?, at index: LogIndex) -> MutationEffect {
    switch self {
    case .put(let put): put.effect(on: current, at: index)
    case .delete(let delete): delete.effect(on: current, at: index)
    case .add(let add): add.effect(on: current, at: index)
    case .append(let append): append.effect(on: current, at: index)
    }
  }
}

/// The interface that each kind of mutation implements. See the properties and methods of the same
/// names on `KeyMutation`.
protocol KeyMutationKind: Hashable, Sendable {
  /// Encodes the mutation's fields, which follow the keyspace and the key.
  func encode(into writer: inout ByteWriter)
  init(from reader: inout ByteReader) throws(WireError)
  var problem: String? { get }
  var needsRecord: Bool { get }
  var needsConsensus: Bool { get }
  /// Advice for the error message if an ap keyspace rejects this mutation because it needs
  /// consensus. It names an alternative that ap keyspaces support.
  var adviceWithoutConsensus: String { get }
  func effect(on current: Record?, at index: LogIndex) -> MutationEffect
}

/// The change that a mutation makes to its key's record, and the result that it returns.
package struct MutationEffect: Hashable, Sendable {
  package enum Change: Hashable, Sendable {
    case none
    /// Stores this value, with the log entry's index as the record's version.
    case put(value: Bytes)
    case delete
  }

  package var change: Change
  package var result: CommandResult

  init(_ change: Change, _ result: CommandResult) {
    self.change = change
    self.result = result
  }
}
