"""The order store in etcd. Requires the `etcd` extra.

An append is a transaction that `order` builds. `client` sends it to the member that `members`
chooses, and translates errors.

- `channels` connects to members, with the current TLS files.
- `keys` names slots, cells and the boundary.
- `messages` encodes and decodes the few etcd API messages that are used.
- `quota` measures how full etcd is.
- `watcher` watches for new slots.
- `address` parses `etcd://` URLs.
"""

from tidings.stores.etcd.address import EtcdAddress
from tidings.stores.etcd.order import EtcdOrderStore, open_etcd

__all__ = ["EtcdAddress", "EtcdOrderStore", "open_etcd"]
