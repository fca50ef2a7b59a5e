"""Wires up the components of a node, in dependency order."""

import random
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial

from tidings.core.pages import PageFormat
from tidings.engine.journal import Journal, Jumped
from tidings.engine.read.cursor import Cursors
from tidings.engine.read.readers import new_reader
from tidings.engine.read.remote.background_reads import BackgroundReads
from tidings.engine.read.remote.reader import RemoteReader
from tidings.engine.retries import RetryingBlobStore
from tidings.engine.settings import Settings
from tidings.engine.upkeep.batch_format import BatchFormat
from tidings.engine.upkeep.executor import Executor
from tidings.engine.upkeep.planner import Track
from tidings.engine.upkeep.producer_expiry import ProducerExpiry
from tidings.engine.upkeep.trimming import Upkeep
from tidings.engine.watch import Watchers
from tidings.engine.write.blob_gossip import BlobGossip
from tidings.engine.write.blob_writer import BlobWriter
from tidings.engine.write.gossip import Gossip, incarnation_of
from tidings.engine.write.lane import Lane
from tidings.engine.write.preference import Preference
from tidings.engine.write.publisher import Publisher
from tidings.engine.write.refused_batches import RefusedBatches
from tidings.engine.write.reserve import Reserve
from tidings.engine.write.submitter import Submitter
from tidings.inputs.topic_configs import TopicDefaults
from tidings.ports import Clock, OrderStore, Peers


class Parts:
    """The components of a `Log`. The constructor takes the same arguments as `Log`."""

    def __init__(
        self,
        store: OrderStore,
        blobs: RetryingBlobStore,
        *,
        peers: Peers,
        clock: Clock,
        rng: random.Random,
        settings: Settings,
        journal_name: str,
        page_format: PageFormat,
        known_level: Callable[[], int],
        batch_format: BatchFormat | None,
    ) -> None:
        """Build all components without starting them."""
        incarnation = incarnation_of(peers.node_id, f"{rng.getrandbits(64):016x}")

        # The folded journal and the read path.
        journal = self.journal = Journal(store, blobs, settings, page_format)
        is_intact = batch_format.is_intact if batch_format else None
        reader = self.reader = new_reader(journal, blobs, settings, is_intact)

        # The write path.
        self.publisher = Publisher(
            incarnation, journal, clock, rng, settings, known_level=known_level
        )
        rivals = peers.node_ids if settings.gossip else [peers.node_id]
        preference = Preference(peers.node_id, rivals, journal_name, settings)
        self.preference = preference
        self.blob_gossip = BlobGossip(peers, reader.blob_cache, settings)
        self.gossip = Gossip(
            incarnation, peers, journal, self.blob_gossip, preference=preference, settings=settings
        )
        blob_writer = BlobWriter(blobs, settings, journal.barrier)

        def lane(name: str) -> Lane:
            return Lane(
                incarnation + name,
                journal,
                writer=blob_writer,
                publisher=self.publisher,
                gossip=self.gossip,
                preference=preference,
                settings=settings,
            )

        # Peers are notified of a folded entry first, then waiting readers.
        self.watchers = Watchers()
        self._is_read_only = settings.is_read_only
        self.background_reads, ahead_bytes = None, settings.read_ahead_bytes
        if isinstance(reader, RemoteReader) and ahead_bytes and not settings.is_read_only:
            self.background_reads = BackgroundReads(reader, self.watchers.stir_at, ahead_bytes)
        self.cursors = Cursors(reader, self.background_reads)
        journal.observers += [self.gossip.observe, self.watchers.observe]
        journal.jump_observers.append(self.watchers.wake_all)
        lanes = [lane(f".{number}") for number in range(settings.lanes)]
        reserve = self.reserve = Reserve(store)
        self.refused_batches = RefusedBatches(journal, clock)
        topic_defaults = self.topic_defaults = TopicDefaults(
            {
                "retention.ms": str(settings.retention_ms),
                "retention.bytes": str(settings.retention_bytes),
            }
        )
        submitter = self.submitter = Submitter(
            journal,
            lanes,
            new_upload_lane=lambda number: lane(f".{len(lanes) + number}"),
            peers=peers,
            writer=blob_writer,
            reserve=reserve,
            refused_batches=self.refused_batches,
            topic_defaults=topic_defaults,
            settings=settings,
        )
        self.gossip.on_handover = submitter.handovers.handle

        # Upkeep.
        self.executor = Executor(
            incarnation,
            journal,
            reader,
            blobs,
            clock,
            submitter=submitter,
            new_lane=lane,
            preference=preference,
            reserve=reserve,
            topic_defaults=topic_defaults,
            batch_format=batch_format,
            request_checkpoint=lambda: self.trimming.request_checkpoint(),  # noqa: PLW0108 -- set below
            settings=settings,
        )
        self.trimming: Upkeep = Upkeep(
            incarnation,
            journal,
            blobs,
            self.executor,
            submitter=submitter,
            gossip=self.gossip,
            preference=preference,
            settings=settings,
        )
        self.producer_expiry = ProducerExpiry(
            journal,
            clock,
            submitter=submitter,
            preference=preference,
            ban=self.executor.workers.ban,
        )

    @property
    def tasks(self) -> dict[str, Callable[[], Coroutine[None, None, None]]]:
        """Return the background tasks of the node, by name."""
        if self._is_read_only:
            return {"journal": self.journal.run, "read-ahead": self.reader.run}
        for_peers: dict[str, Callable[[], Coroutine[None, None, None]]] = {
            "gossip": self.gossip.run,
            "blob gossip": self.blob_gossip.run,
            "reader announcements": partial(self.gossip.announce_readers, self.watchers),
        }
        return {
            "journal": self.journal.run,
            "publisher": self.publisher.run,
            "submitter": self.submitter.run,
            **({} if self.journal.store.is_exclusive else for_peers),
            "read-ahead": self.reader.run,
            **({"background reads": self.background_reads.run} if self.background_reads else {}),
            "upkeep": self.trimming.run,
            "producer expiry": self.producer_expiry.run,
            "upkeep timers": self.executor.run_timers,
            **{
                f"upkeep of {track.name.lower()}": partial(
                    self._restart_at_jumps, partial(self.executor.run, track)
                )
                for track in Track
            },
        }

    async def _restart_at_jumps(self, run: Callable[[], Coroutine[None, None, None]]) -> None:
        """Run a task that derives operations or deletions from the state (J4)."""
        await self.journal.recovered.wait()
        while True:
            with suppress(Jumped), self.journal.same_history():
                return await run()
