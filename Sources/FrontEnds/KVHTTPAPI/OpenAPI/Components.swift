internal import KVBase
internal import KVCommand

/// The schemas of the JSON bodies.
enum Components {
  static let schemas = [records, sets, history, transactions, sagas, others].flatMap { $0 }

  private static let integer = Schema.integer()
  private static let scalar = Schema.either([.string, integer])
  private static let version = Schema.either([integer, .string])
    .described("A number in a cp keyspace, and a string in an ap keyspace.")
  private static let next = Schema.either([.string, .null])
    .described("The token of the next page, or null after the last page.")
  private static let recordList = Schema.array(.named("Record"))

  private static let records: Schema.Fields = [
    "Record": .object(
      ["key": .string],
      optional: [
        "value": .either([.string, .null]).described("It is null if the key does not exist."),
        "version": version, "expires_at_ms": integer, "leased": .boolean,
        "siblings": .array(.named("Sibling")), "context": .string, "revision": integer,
        "create_revision": integer, "writes": integer, "etcd_lease": .string,
      ], binary: ["key", "value"]),
    "Sibling": .object(
      ["version": .string], optional: ["value": .string, "expires_at_ms": integer],
      binary: ["value"]),
    "Written": .object(
      ["key": .string, "version": version],
      optional: [
        "existed": .boolean.described("For a delete in a cp keyspace or a counter keyspace."),
        "value": integer.described("The new value of a counter."),
        "length": integer.described("The length after an append."),
        "held": .boolean.described("It is true if a node holds the write for its replicas."),
      ], binary: ["key"]),
    "Page": .object(
      ["records": recordList, "next": next],
      optional: [
        "revision": integer.described("With the parameter revision, the one that all pages show."),
        "more": .boolean.described("With atomic, whether the range has records beyond the limit."),
      ]),
    "Deleted": .object(
      [
        "deleted": integer.described("The number of keys or members that this request deleted."),
        "more": .boolean.described("Whether the remaining keys need another request."),
        "next": .either([.string, .null]).described("The token for that request, or null."),
      ], optional: ["held": .boolean.described("It is true if a node holds one of the deletes.")]),
    "BatchKeys": .object([
      "keys": .array(
        .either([.key, .object(["key": .key], binary: ["key"])]), count: 1...APILimits.batchKeys)
    ]),
    "Batch": .object([
      "records": recordList,
      "more": .boolean.described("Whether the remaining keys need another request."),
    ]),
  ]

  private static let members: Schema = .array(
    .either([.string, .object(["member": .string], binary: ["member"])]),
    count: 0...APILimits.setChanges)

  private static let sets: Schema.Fields = [
    "SetRead": .either([.named("SetPage"), .named("SetCount"), .named("Membership")]),
    "SetPage": .object(["members": .array(.named("Member")), "next": next])
      .described("A set that does not exist is empty."),
    "Member": .object(
      ["member": .string], optional: ["expires_at_ms": integer], binary: ["member"]),
    "SetCount": .object([
      "count": integer.described("The number of members that this request has counted."),
      "more": .boolean.described("Whether the remaining members need another request."),
      "next": next,
    ]),
    "Membership": .object(
      ["member": .string, "present": .boolean], optional: ["expires_at_ms": integer],
      binary: ["member"]),
    "SetChanges": .object([:], optional: ["add": members, "remove": members])
      .described(
        """
        The lists have 1 to 1,024 members together, and none in common. The parameter ttl applies \
        to the added members. Each member is a separate write. If only some are confirmed, the \
        status is 504, and the problem's detail has their number.
        """),
    "SetChanged": .object([
      "added": integer.described("The number of added members that were absent."),
      "removed": integer.described("The number of removed members that were present."),
    ]),
  ]

  private static let history: Schema.Fields = [
    "Revisions": .object([
      "revision": integer,
      "floor": integer.described("The oldest readable revision, or 0 before the first compaction."),
    ]),
    "Change": .object(
      ["event": .choice(["put", "delete", "expire"]), "key": .string, "revision": integer],
      optional: [
        "value": .string, "create_revision": integer, "writes": integer, "etcd_lease": .string,
      ], binary: ["key", "value"]),
    "Changes": .object([
      "changes": .array(.named("Change")),
      "next": .either([integer, .null]).described("The revision of the next page, or null."),
    ]),
  ]

  private static let operations = Schema.array(
    .named("Operation"), count: 0...TransactionLimits.operations)
  private static let keyOnly = Schema.object(["key": scalar], binary: ["key"])
  private static let bounds = ["prefix", "from", "to"]

  private static let transactions: Schema.Fields = [
    "Transaction": .object(
      [:],
      optional: [
        "compare": .array(.named("Comparison"), count: 0...TransactionLimits.operations),
        "then": operations, "else": operations,
      ]),
    "Comparison": .object(
      ["key": scalar],
      optional: [
        "op": .choice(["==", "=", "!=", "<", "<=", ">", ">="]),
        "value": Schema.either([value, .number]), "number": scalar,
        "version": scalar, "exists": .boolean,
      ], binary: ["key", "value"]
    ).described(
      "It has exactly one of value, number, version and exists. With <, <=, > or >=, a value that"
        + " is a JSON number compares numbers, and the request fails if the stored value is not"
        + " one."),
    "Operation": .object([:], optional: operationFields).withOneField,
    "TransactionResult": .object(
      [
        "succeeded": .boolean,
        "version": .either([integer, .null]).described("It is null across partitions."),
        "results": .either([.array(.named("OperationResult")), .null])
          .described("It is null if the transaction took effect, but its results were lost."),
      ]),
    "OperationResult": .object(
      ["op": .choice(operationFields.map(\.key))],
      optional: [
        "key": .string, "from": .string, "value": .either([.string, integer, .null]),
        "version": .either([integer, .null]).described(
          "It is null if the version of a write was lost."),
        "expires_at_ms": integer, "leased": .boolean, "count": integer,
        "length": integer, "records": recordList, "more": .boolean,
      ], binary: ["key", "from", "value"]),
  ]

  private static let operationFields: Schema.Fields = [
    "get": keyOnly, "delete": keyOnly, "persist": keyOnly,
    "expire": .object(
      ["key": scalar], optional: ["ttl": scalar, "ttl_ms": integer], binary: ["key"]
    )
    .described("It has exactly one of ttl and ttl_ms."),
    "range": .object(
      [:],
      optional: [
        "prefix": scalar, "from": scalar, "to": scalar,
        "limit": .integer(1...Int64(Limits.pageRecords)), "descending": .boolean,
        "keys_only": .boolean,
      ], binary: bounds),
    "delete_range": .object(
      [:], optional: ["prefix": scalar, "from": scalar, "to": scalar], binary: bounds),
    "put": .object(
      ["key": scalar, "value": value],
      optional: [
        "if_absent": .boolean, "if_present": .boolean, "if_version": scalar, "ttl": scalar,
        "ttl_ms": integer, "keep_ttl": .boolean, "lease": .string,
      ],
      binary: ["key", "value"]),
    "append": .object(
      ["key": scalar, "value": value],
      optional: ["ttl": scalar, "ttl_ms": integer, "keep_ttl": .boolean, "lease": .string],
      binary: ["key", "value"]),
    "add": .object(
      ["key": scalar, "delta": scalar],
      optional: [
        "minimum": integer, "maximum": integer, "ttl": scalar, "ttl_ms": integer,
        "keep_ttl": .boolean,
        "lease": .string,
      ],
      binary: ["key"]),
  ]

  private static let value: Schema = .either([
    .string, integer, .dictionary(.anything), .array(.anything),
  ])
  .described("An object or an array is stored as compact JSON.")
  private static let mutation = Schema.named("SagaOperation")
  private static let names: Schema = .array(.keyspaceName)

  private static let sagas: Schema.Fields = [
    "SagaStart": .object(
      ["definition": .named("SagaDefinition")], optional: ["inputs": .dictionary(scalar)]),
    "SagaDefinition": .object(
      ["name": .key, "steps": .array(.named("SagaStep"))],
      optional: [
        "keyspace": Schema.string.described("The keyspace of the steps that name none."),
        "inputs": .array(
          .either([
            .string, .object(["name": .key], optional: ["minimum": integer, "maximum": integer]),
          ])),
      ]),
    "SagaStep": .object(
      ["name": .key],
      optional: [
        "put": mutation, "cas": mutation, "append": mutation, "delete": mutation, "add": mutation,
        "check": mutation,
        "task": .object(
          ["queue": .keyspaceName],
          optional: ["keyspace": .string, "input": value, "results": names]),
        "signal": .object([:], optional: ["keyspace": .string, "results": names]), "lock": .boolean,
        "pivot": .boolean, "timeout_ms": integer,
        "retry": .object(["times": integer], optional: ["pause_ms": integer]),
        "compensate": .either([
          .choice(["none"]),
          .object(
            [:],
            optional: [
              "put": mutation, "cas": mutation, "append": mutation, "delete": mutation,
              "add": mutation, "task": .object(["queue": .keyspaceName]),
            ]
          ).withOneField,
        ]),
      ]
    ).described("It has exactly one of put, cas, append, delete, add, check, task and signal."),
    "SagaOperation": .object(
      [:],
      optional: [
        "keyspace": .string, "key": scalar, "value": value, "expected": value, "delta": scalar,
        "if_absent": .boolean, "if_present": .boolean, "if_version": scalar, "minimum": integer,
        "maximum": integer, "ttl_ms": integer.described("The time to live of a put or cas."),
        "ttl": scalar,
        "context": Schema.string.described("For a delete of siblings, that of a read."),
      ]
    ).described(
      "A step's operation has keyspace and key. A compensation has neither, and cannot have "
        + "if_present, if_version or a time to live."),
    "SagaID": .object(["id": .string], optional: ["existed": .boolean])
      .described("The field existed is true if an earlier request has started the saga."),
    "Saga": .object(
      [
        "id": .string, "name": .string,
        "state": .choice([
          "running", "compensating", "ending", "stuck", "completed", "compensated", "resolved",
        ]),
        "runs": integer, "started_ms": integer,
        "steps": .array(
          .object(
            ["name": .string, "state": .string],
            optional: [
              "left_in_place": .boolean, "out_of_bounds": .boolean, "result": .named("TaskResult"),
            ])),
      ],
      optional: [
        "reason": .string, "ended_ms": integer, "purged": .boolean, "existed": .boolean,
        "waiting": .object(
          ["for": .choice(["task", "signal", "pause"]), "step": .string, "since_ms": integer],
          optional: [
            "queue": .string, "deadline_ms": integer, "claims": integer,
            "claimed_until_ms": integer,
            "last_error": .string, "cancelled": .boolean,
          ]),
      ]),
    "SagaPage": .object(["sagas": .array(.named("Saga")), "next": next]),
    "Task": .object(
      [
        "token": .string, "key": Schema.string.described("The idempotency key."), "saga": .string,
        "step": .string, "attempt": integer, "input": value,
      ],
      optional: [
        "undoes": Schema.string.described("For a compensation, the key of the task to cancel."),
        "result": .named("TaskResult"),
      ]),
    "TaskResult": Schema.dictionary(.anything).described("At most 8 KiB without whitespace."),
    "TaskReason": .object([:], optional: ["reason": .string]),
  ]

  private static let mode = Schema.choice(["cp", "ap"])
  private static let conflict = Schema.choice(ConflictPolicy.allCases.map(\.name))
  private static let level = Schema.choice(QuorumLevel.allCases.map(\.name))
  private static let retention = Schema.string.described("A duration such as 1h, or forever.")
  private static let durability = Schema.choice(["synced", "periodic"])

  private static let others: Schema.Fields = [
    "Lease": .object(["lease": .string, "ttl_ms": integer]),
    "Lock": .object(["lock": .string, "token": integer], optional: ["ttl_ms": integer])
      .described(
        """
        The ttl is 10s by default. After an acquisition, ttl_ms is less than ttl to allow for \
        clock drift. A renewal returns the whole ttl, so subtract a margin yourself.
        """),
    "Leadership": .object(
      ["election": .string, "token": integer], optional: ["ttl_ms": integer, "value": .string],
      binary: ["value"]
    ).described("The fields token and ttl_ms have the same meaning as in a lock."),
    "Ticket": .object(["ticket": .string, "ttl_ms": integer]),
    "NewKeyspace": .object(
      ["name": .keyspaceName],
      optional: [
        "mode": mode, "pinned": .boolean, "conflict": conflict, "level": level,
        "durability": durability, "sloppy": .boolean, "history": .boolean, "retain": retention,
      ]),
    "Keyspace": .object(
      ["name": .string, "mode": mode, "id": integer],
      optional: [
        "pinned": .boolean, "partition": integer, "conflict": conflict, "level": level,
        "durability": durability, "sloppy": .boolean, "history": .boolean, "retain": retention,
      ]),
    "Keyspaces": .object(["keyspaces": .array(.named("Keyspace"))]),
    "Problem": .object(
      [
        "title": .string, "status": integer, "code": .choice(Problem.Code.allCases.map(\.rawValue)),
        "outcome": .choice(["rejected", "unknown"]), "detail": .string, "retryable": .boolean,
      ],
      optional: [
        "current_version": integer.described("With status 412, the record's version, or 0."),
        "saga_id": .string, "saga_existed": .boolean,
        "floor": integer.described("For a compacted revision, the oldest readable one."),
        "next": .string.described("With scan_expired, a token for the remaining records."),
        "failed_operation": .object(
          ["branch": .choice(["then", "else"]), "index": integer, "key": .string], binary: ["key"]
        ).described("The write at which a transaction has failed. The index starts at 0."),
      ]),
  ]
}
