/// Renders the sizes of the keyspaces, and the busiest keyspaces, partitions and keys.
enum UsageScript {
  static let source = #"""
    const rateColumns = [['Reads/s', 'number'], ['Writes/s', 'number']];
    const rates = item => [rounded(item.reads_per_second), rounded(item.writes_per_second)];

    function showSizes({keyspaces}) {
      const largest = [...keyspaces].sort((a, b) => (b.bytes ?? -1) - (a.bytes ?? -1));
      show('sizes', !largest.length ? muted('No keyspaces.')
        : table([['Keyspace', 'text'], ['Keys', 'number'], ['Size', 'number']], largest,
          ({name, keys, bytes: size}) =>
            keys === null ? [name, 'unknown', 'unknown'] : [name, grouped(keys), bytes(size)]));
    }

    function showLoad({top}) {
      show('load',
        !top.missing_nodes.length ? null
          : html('p', {}, marked('warn', `Without the load of ${nodeNames(top.missing_nodes)}.`)),
        !top.keyspaces.length ? muted('No recent reads or writes.') : html('div', {class: 'pair'},
          table([['Keyspace', 'text'], ...rateColumns], top.keyspaces,
            item => [item.keyspace, ...rates(item)]),
          table(['Partition', ...rateColumns], top.partitions,
            item => [`${item.partition}`, ...rates(item)])));
    }

    // Control characters could hide or reverse the surrounding text.
    function keyText({key, key_base64: isBinary, truncated}) {
      const hex = text => text.charCodeAt(0).toString(16).padStart(2, '0');
      const text = isBinary ? `0x${[...atob(key)].map(hex).join('')}`
        : key.replace(/[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu, found => `\\u{${hex(found)}}`);
      return truncated ? `${text}…` : text;
    }

    function showKeys({top}) {
      show('keys', !top.keys.length
        ? muted('None to show. Keys need a read grant, or --http-api if authentication is off.')
        : table([['Key', 'text'], ...rateColumns], top.keys, item => [
          [html('b', {}, keyText(item)), ' ',
            html('small', {}, `in ${item.keyspace}, partition ${item.partition}`)],
          ...rates(item)]));
    }
    """#
}
