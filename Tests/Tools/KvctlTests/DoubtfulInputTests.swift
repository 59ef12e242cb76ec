import TestSupport
import Testing

/// For a probable mistake, kvctl follows the user's intent, or exits with 2 and changes nothing.
@Suite(.ownProcess) struct DoubtfulInputTests {
  @Test func aMisspelledVariableIsRefused() throws {
    try NodeShell().run(
      #"""
      for name in KEYSPCE keyspace TOKN; do exits 2 env KVCTL_$name=a kvctl del a; done
      saw 'did you mean KVCTL_TOKEN?'
      exits 2 env KVCTL_TTL=1s kvctl put a 1; saw 'pass --ttl as a flag'
      exits 2 env KVNODE_DI=1 kvnode --id 1 config; saw 'did you mean KVNODE_ID?'
      exits 2 env KVNODE_CERT_DIR=c timeout 20 kvnode --id 1 --listen $KVCTL_ENDPOINTS --data-dir d
      [ ! -e d ]
      for name in IP PID UID SERVICE_HOST SERVICE_PORT_KV PORT PORT_7401_TCP CA_PORT; do
        export KVNODE_$name=tcp://10.0.0.1:7401
      done
      [ -z "$(kvnode --id 1 config 2>&1 >/dev/null || echo refused)" ]
      """#)
  }

  @Test func aProtectionIsNeverIgnored() throws {
    try NodeShell().run(
      #"""
      exits 2 kvctl export file --encryption-key-file key; saw 'never encrypted'
      exits 2 env KVCTL_ENCRYPTION_KEY_FILE=key kvctl export file; [ ! -e file ]
      exits 2 kvctl scan --rate 1MiB; saw 'only to --snapshot'
      exits 2 kvctl scan --base backup; saw 'only to --from-backup'
      exits 2 kvctl grant role read default --hex; saw 'only to --prefix'
      exits 2 kvctl backup create folder --s3-sse AES256; saw 'only to an object store'
      exits 2 kvnode config --id 1 --token-file token; saw 'only with --join'
      exits 2 kvnode config --id 1 --zones 1=a; saw 'only with --peers'
      """#)
  }

  @Test func aDoubtfulWriteChangesNothing() throws {
    try NodeShell().run(
      #"""
      start data
      kvctl put export/1 old
      exits 2 kvctl --prefix del export; saw "'del' or as 'export'"
      exits 2 kvctl put export/1 - <<<new; saw 'omit it to read standard input'
      exits 2 kvctl append export/1 - <<<new; exits 2 kvctl cas export/1 old - <<<new
      exits 2 kvctl put --hex 6b <<<text
      echo '{"name":"n","keyspace":"default","inputs":["to"],
        "steps":[{"name":"a","add":{"key":"account/${to}","delta":1}}]}' >s.json
      exits 2 kvctl saga run s.json to=; saw "input 'to' is empty"
      exits 2 kvctl saga run s.json to=a to=b; saw "repeated input 'to'"
      [ "$(kvctl scan)" = $'export/1\told' ]

      kvctl put k -- -; [ "$(kvctl get k)" = - ]
      printf 'a value that od prints on several lines' | tee value | od -An -v -tx1 |
        kvctl put --hex 6b
      kvctl get k --raw | cmp - value
      """#)
  }

  @Test func aBenchmarkLeavesOtherRecordsAlone() throws {
    try NodeShell().run(
      #"""
      start data
      bench() {
        kvbench --endpoints $KVCTL_ENDPOINTS --timeout 30s --seconds 50ms --warmup 0 --keys 2 \
          --clients 1 "$@" || [ $? = 5 ]
      }
      bench --op transfer; bench --op get
      [ -z "$(kvctl scan)" ]; has account-0 kvctl scan -k bench-cp
      for mode in cp ap; do
        kvctl keyspace create $mode --mode $mode; kvctl put key-000000000001 mine -k $mode
        bench --op get --mode $mode -k $mode
        [ "$(kvctl get key-000000000001 -k $mode)" = mine ]; kvctl get key-000000000000 -k $mode
      done
      """#)
  }
}
