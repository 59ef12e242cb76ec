import Foundation
import KVBackup
import KVBase
import KVCommand
import KVFiles
import TestSupport
import Testing

/// Runs the commands for users and roles against a real node, as a script would.
@Suite(.ownProcess) final class AccessCommandTests {
  private let shell: NodeShell
  private var folder: URL { shell.folder }

  init() throws { shell = try NodeShell() }

  private func run(_ script: String) throws { try shell.run(script) }

  @Test func invalidArgumentsAreRefusedWithoutACluster() throws {
    try run(
      #"""
      exits 2 kvctl user add 'a b'
      exits 2 kvctl user add kvnode-1
      exits 2 kvctl user add a --no-token --expires 1d
      exits 2 kvctl user add a --role 'r!'
      exits 2 kvctl user limit a fast
      exits 2 kvctl user revoke-token a kvt_secret
      if grep secret out; then exit 1; fi
      exits 2 kvctl grant a all default
      exits 2 kvctl grant a read default --prefix ''
      exits 2 kvctl grant a read default --prefix "$(printf %5000s x)"
      exits 2 kvctl user lst; saw "did you mean 'kvctl user list'"
      """#)
  }

  @Test func usersRolesAndGrantsControlAccess() throws {
    try run(
      #"""
      start data; kvctl upgrade finalize
      has 'not authenticated' kvctl whoami
      exits 7 kvctl auth enable
      root=$(kvctl user add root --role admin); shop=$(kvctl user add shop --expires 1d)
      [[ $shop =~ ^kvt_[0-9a-f]{64}$ ]]
      exits 4 kvctl user add shop
      if grep kvt_ out; then exit 1; fi
      exits 3 kvctl user add a --role missing
      exits 3 kvctl grant shop read missing
      has 'no effect until' kvctl grant shop write default --prefix $'\xff\e'; saw 'also need'
      has '"prefix":"/xs=","prefix_base64":true' kvctl user show shop -o json
      kvctl role add readers; kvctl grant readers read '*' --prefix é
      kvctl role assign readers shop
      has '"é"' kvctl user show shop; saw 0xff1b
      has 'users: shop' kvctl role show readers
      has 'pose as a peer' with $root auth enable; saw 'Authentication is on'
      exits 7 kvctl whoami
      has 'user: shop' with $shop whoami; saw readers
      with $shop put $'\xff\e1' v
      exits 7 with $shop put other v
      exits 7 with $shop user list
      exits 3 with $root revoke shop write default
      with $root revoke shop write default --prefix ff1b --hex
      exits 7 with $shop put $'\xff\e1' v
      with $root user limit shop 500
      has '500/s' with $root user list
      exits 2 with $root user restrict shop
      with $root user restrict shop --scripts deny
      has denied with $root user list
      has 'scripts: denied' with $shop whoami
      with $root user restrict shop --scripts allow
      has '"scripts_allowed":true' with $root user show shop -o json
      exits 4 with $root user remove root
      exits 4 with $root role remove monitor

      # Changes that end the caller's own access.
      second=$(with $root user token root)
      id=$(printf %s $root | sha256sum | cut -c 1-16)
      has '{"done":true,"unconfirmed":[]}' with $root user revoke-token root $id -o json
      exits 7 with $root whoami
      with $second role assign admin shop
      has '"unconfirmed":[]' with $second role unassign admin root -o json
      with $shop role assign admin root
      has '"unconfirmed":[]' with $shop user remove shop -o json
      with $second auth disable
      has '"authentication":false' kvctl auth status -o json
      """#)
  }

  @Test func messagesNameTheCauseAndTheRemedy() throws {
    try run(
      #"""
      start data; kvctl upgrade finalize
      root=$(kvctl user add admin --role admin); shop=$(kvctl user add shop)
      has "clocks reach 20" kvctl user token shop --expires 1h
      for _ in {3..16}; do exits 0 kvctl user token shop; done
      exits 4 kvctl user token shop; saw 'user revoke-token'
      exits 4 kvctl user add a --role=r{0..16}; saw 'fewer roles'
      exits 4 kvctl user add monitor
      has 'every permission' kvctl grant admin read default
      has 'every permission' kvctl revoke admin read default
      kvctl grant shop write default; with $root auth enable
      for line in 'cas a 1 2' 'incr a' 'append a 1' 'put a 1 --if-absent' 'del a --prefix'; do
        exits 7 with $shop $line; saw 'both read and write'
        if grep again out; then exit 1; fi
      done
      exits 7 with $shop get a
      if grep 'both read' out; then exit 1; fi
      with $shop del a
      """#)
  }

  @Test func aRestoreAboveTheSizeLimitWarns() throws {
    try run("start source; kvctl upgrade finalize; kvctl backup create backup")
    do {
      let directory = try PosixDirectory(folder.path + "/backup")
      var manifest = try BackupManifest(in: directory)
      var user = User(name: "large")
      let padding = String(repeating: "x", count: 4000)
      user.grants = (0..<70).map { Grant(.read, nil, prefix: Bytes("\($0)\(padding)")) }
      manifest.map.access.users = [user]
      try manifest.write(in: directory)
    }
    try run(
      #"""
      start new; has 'exceed their limit' kvctl backup restore backup
      exits 4 kvctl role add r; saw 'remove unused users'
      """#)
  }

  @Test func aRestoreKeepsTheTargetsUsersAndDisablesTokens() throws {
    try run(
      #"""
      start source; kvctl upgrade finalize
      old=$(kvctl user add admin --role admin); shop=$(kvctl user add shop)
      kvctl keyspace create carts; kvctl put a tea -k carts
      kvctl role add readers; kvctl grant readers read carts; kvctl role assign readers shop
      kvctl user restrict shop --scripts deny
      with $old auth enable
      mkdir -m 755 backup; with $old backup create backup
      [ -z "$(find backup -perm /077)" ]

      start open
      for flags in '' '-k carts' '-k default --replace'; do
        exits 4 kvctl backup restore backup $flags; saw 'required authentication'
      done
      exits 3 kvctl get a -k carts
      root=$(kvctl user add root --role admin); kvctl role add readers; with $root auth enable
      exits 4 with $root backup restore backup; saw "'kvctl role remove readers'"
      with $root role remove readers
      exits 0 with $root backup restore backup --keep-tokens
      saw 'Restored 2 users and 1 role'
      has 'user: shop' with $shop whoami

      kvctl certs init certs --nodes 1=127.0.0.1; export KVCTL_CERTS_DIR=certs
      start secure --certs-dir certs
      has '"users":["shop"],"roles":["readers"],"kept":["admin"],"disabled_tokens":1' \
        kvctl backup restore backup -o json
      has disabled kvctl user show shop; saw 'scripts: denied'
      exits 7 with $shop whoami
      has tea with "$(kvctl user token shop)" get a -k carts
      """#)
  }

  @Test func aRestoreDiscardsNoHistory() throws {
    try run(
      #"""
      start source; kvctl upgrade finalize; kvctl backup create backup
      start new; kvctl upgrade finalize
      for name in past unwritten; do kvctl keyspace create $name --history; done
      kvctl put a 1 -k past; kvctl del a -k past
      exits 4 kvctl backup restore backup; saw "'kvctl keyspace drop past'"
      kvctl keyspace drop past </dev/null; kvctl backup restore backup
      """#)
  }

  @Test func aRemovedCertificateStaysInvalidEvenAfterARestore() throws {
    try run(
      #"""
      kvctl certs init certs --nodes 1=127.0.0.1; export KVCTL_CERTS_DIR=certs
      start source --certs-dir certs
      ann() { kvctl whoami --user ann --certs-dir $1; }
      kvctl user add ann --no-token; kvctl certs add-user certs ann; cp -a certs stolen; ann stolen
      kvctl user remove ann; kvctl certs renew certs user-ann; kvctl user add ann --no-token
      exits 7 ann stolen; saw "'kvctl certs renew'"; ann certs
      kvctl backup create backup

      start new --certs-dir certs
      kvctl user add ann --no-token --role admin
      exits 4 kvctl backup restore backup --user ann --certs-dir stolen; saw 'end your access'
      kvctl backup restore backup
      exits 7 ann stolen; ann certs
      """#)
  }

  @Test func aRestoreWhoseUsersAreRejectedLeavesTheClusterWritable() throws {
    try run("start source; kvctl upgrade finalize; kvctl backup create backup")
    do {
      let directory = try PosixDirectory(folder.path + "/backup")
      var manifest = try BackupManifest(in: directory)
      manifest.map.access.users = [User(name: "kvnode-1")]
      try manifest.write(in: directory)
    }
    try run("start new; exits 4 kvctl backup restore backup; saw 'for nodes'; kvctl put a 1")
  }

  @Test func recoveryKeepsAuthenticationAndRevivesNoRemovedAdmin() throws {
    try run(
      #"""
      kvctl certs init certs --nodes 1=127.0.0.1; export KVCTL_CERTS_DIR=certs
      start old --certs-dir certs
      root=$(kvctl user add root --role admin); kvctl put a tea; with $root user remove admin
      stop
      recover() {
        kvnode recover --from old --listen $KVCTL_ENDPOINTS --yes --backup $1.b --data-dir "$@"
      }
      exits 2 recover open; saw 'needs certificates'
      [[ ! -e open/identity && ! -e open.b/manifest ]]

      has 'Disabled 1 restored token' recover first --certs-dir certs
      saw 'first --certs-dir certs'
      [ -z "$(find first.b -perm /077)" ]
      list=$(grep 'user list$' out)
      start first --certs-dir certs
      has '"state":"disabled"' $list -o json
      [ $(wc -l <out) = 1 ]
      stop

      recover second --certs-dir certs --keep-tokens
      start second --certs-dir certs
      has tea with $root get a
      """#)
  }

  @Test func recoveryRevokesNoCertificate() throws {
    try run(
      #"""
      kvctl certs init certs --nodes 1=127.0.0.1; export KVCTL_CERTS_DIR=certs
      start old --certs-dir certs; kvctl put a tea; kvctl user add ann; stop
      kvnode recover --from old --listen $KVCTL_ENDPOINTS --yes --backup backup --data-dir new \
        --certs-dir certs
      start new --certs-dir certs; has tea kvctl get a
      """#)
  }
}
