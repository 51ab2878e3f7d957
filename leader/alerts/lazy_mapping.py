"""A mapping whose values are costly to load and mostly not needed."""

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import TypeVar

KeyT = TypeVar("KeyT")
ValueT = TypeVar("ValueT")


class LazyMapping(Mapping[KeyT, ValueT]):
    """A read-only mapping that loads each value when it is first read, and then keeps it."""

    def __init__(self, keys: Collection[KeyT], load: Callable[[KeyT], ValueT]) -> None:
        self._keys = keys
        self._load = load
        self._loaded: dict[KeyT, ValueT] = {}

    def __getitem__(self, key: KeyT) -> ValueT:
        """Return a key's value."""
        if key not in self._loaded and key in self._keys:
            self._loaded[key] = self._load(key)
        return self._loaded[key]

    def __iter__(self) -> Iterator[KeyT]:
        """Iterate over the keys."""
        return iter(self._keys)

    def __len__(self) -> int:
        """Return the number of keys."""
        return len(self._keys)
