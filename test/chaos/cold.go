package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/cloudvolume"
)

const (
	coldScenarioName = "cold"

	coldVolumeBytes    = 8 << 30
	coldPageCacheBytes = 32 << 20
	coldNodeMemory     = "256MiB"
	// coldSealAfter keeps sealing active in every phase.
	coldSealAfter = "15s"
	// coldCacheBytes adds the shared entry cache and the block cache of a node with coldNodeMemory.
	coldCacheBytes = coldPageCacheBytes + (16+4)<<20
	// coldDataBytesMin is the size of the permanent records before the first phase.
	coldDataBytesMin = 10 * coldCacheBytes
	// coldMixedBytes is the size of the initial records in which all topics are interleaved.
	coldMixedBytes = 256 << 20

	coldTimedPhases  = 6 // the phases that share -cold-time, which excludes the failovers
	coldFailoverTime = 3 * time.Second
	coldEventTimeMax = 5 * time.Minute
	// coldExtraTimeMax allows for the initial records, slow events and the final verification.
	coldExtraTimeMax = 20 * time.Minute
	coldPollInterval = 250 * time.Millisecond

	// coldVictim is the node that fails. Its replacement takes over its addresses and its directory.
	coldVictim = 3
)

// coldCluster is a three-node cluster on cloud volumes, with far more data than its caches hold.
type coldCluster struct {
	*cluster
	kafkaAddrs []string
	volumes    map[int]*cloudvolume.Volume
	load       coldLoad
	phaseTime  time.Duration
	retention  time.Duration
	quietP99   time.Duration
	violations []error
	// metricsByPID holds the metrics of the running nodes at the end of the last phase.
	metricsByPID map[int]map[string]float64
}

func runColdScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c := &coldCluster{
		volumes:   map[int]*cloudvolume.Volume{},
		load:      newColdLoad(),
		phaseTime: st.coldDuration / coldTimedPhases,
		retention: max(time.Second, (st.coldDuration / 10).Round(time.Second)),
	}

	c.cluster, c.kafkaAddrs, err = st.newKafkaCluster("--memory", coldNodeMemory, "--seal-after", coldSealAfter)
	if err != nil {
		return "", err
	}

	defer func() {
		c.load.close()
		err = errors.Join(errors.Join(c.violations...), err, c.UnexpectedExitError(), c.Close())
		for _, v := range c.volumes { // The order does not matter.
			err = errors.Join(err, v.Close())
		}
	}()

	for _, step := range []func(context.Context) error{c.startOnVolumes, c.fill, c.runPhases, c.verify} {
		if err := step(ctx); err != nil {
			return "", err
		}
	}

	return fmt.Sprintf("%d MiB written, %d MiB of it permanent, with %d MiB of caches per node; "+
		"no unplanned election, rejected write or lost record",
		c.load.ackedBytes()>>20, c.load.permanent().ackedBytes()>>20, coldCacheBytes>>20), nil
}

func (c *coldCluster) startOnVolumes(ctx context.Context) error {
	for id := 1; id <= 3; id++ {
		if err := c.mountVolume(id); err != nil {
			return err
		}
	}

	if err := c.start(ctx); err != nil {
		return err
	}
	return c.load.create(ctx, c.cluster, c.kafkaAddrs)
}

func (c *coldCluster) mountVolume(id int) error {
	v, err := cloudvolume.Mount(c.DataDir(id), cloudvolume.Config{
		Model:          cloudvolume.GeneralPurpose,
		SizeBytes:      coldVolumeBytes,
		CachedBytesMax: coldPageCacheBytes,
	})
	if err != nil {
		return err
	}

	c.volumes[id] = v
	return nil
}

// fill writes the initial records. Most are large and permanent, because those are quickest to write.
func (c *coldCluster) fill(ctx context.Context) error {
	logProgress("writing the initial records")
	if err := c.load.fill(ctx, coldMixedBytes); err != nil {
		return err
	}
	if err := c.load[:1].fill(ctx, coldDataBytesMin); err != nil {
		return err
	}
	return c.waitHealthy(ctx)
}

func (c *coldCluster) runPhases(ctx context.Context) error {
	if _, err := c.takeCounterIncreases(ctx); err != nil {
		return err
	}

	for _, p := range []coldPhase{
		{name: "quiet"},
		{name: "first failover", isFailover: true, event: c.killVictim},
		{name: "follower down"},
		{name: "follower returns", event: c.restartVictim},
		{name: "records expire", event: c.expireRecords},
		{name: "consumer replays", event: c.replayTopics},
		{name: "second failover", isFailover: true, event: c.killVictim},
		{name: "node replaced", event: c.replaceVictim},
	} {
		if err := c.runPhase(ctx, p); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	return nil
}

func (c *coldCluster) killVictim(context.Context) (string, error) {
	_, err := c.Kill(coldVictim)
	return "", err
}

func (c *coldCluster) restartVictim(ctx context.Context) (string, error) {
	if err := c.Start(coldVictim); err != nil {
		return "", err
	}
	return c.measureCatchUp(ctx)
}

func (c *coldCluster) replaceVictim(ctx context.Context) (string, error) {
	// A client that finds another node at the victim's address closes all its connections (KIP-1242).
	// The nodes would count its abandoned writes as failed.
	err := c.poll(ctx, "the producers drop the failed node", func() (bool, error) {
		return c.load.allKnowBrokers(2), nil
	})
	if err != nil {
		return "", err
	}

	if err := c.volumes[coldVictim].Close(); err != nil {
		return "", err
	}
	if err := c.mountVolume(coldVictim); err != nil {
		return "", err
	}
	if err := c.Join(coldVictim, c.PeerAddr(1)); err != nil {
		return "", err
	}
	return c.measureCatchUp(ctx)
}

// measureCatchUp waits for the victim's catch-up probe. The bytes read include the other reads of the
// two surviving nodes, such as the scrub's, and the bytes sent include new records.
func (c *coldCluster) measureCatchUp(ctx context.Context) (string, error) {
	ackedBefore := c.load.ackedBytes()
	read, err := c.countReadBytes([]int{1, 2}, func() error {
		return c.poll(ctx, "the node catches up", func() (bool, error) { return c.isVictimCaughtUp(ctx) })
	})
	if err != nil {
		return "", err
	}

	sent, err := c.sumMetric(ctx, "multiraft_transport_bytes_received_total", coldVictim)
	if err != nil {
		return "", err
	}

	backlog := int64(sent) - (c.load.ackedBytes() - ackedBefore)
	return fmt.Sprintf("read %d MiB / sent %d MiB = %.2f", read>>20, int64(sent)>>20, float64(read)/sent),
		checkUncached(read, backlog, 2)
}

func (c *coldCluster) isVictimCaughtUp(ctx context.Context) (bool, error) {
	url := "http://" + c.HTTPAddr(coldVictim) + "/readyz/caught-up"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false, err
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false, c.UnexpectedExitError() // A node that is starting refuses connections.
	}
	return resp.StatusCode == http.StatusOK, resp.Body.Close()
}

// expireRecords shortens the retention for the rest of the run. It waits until each node has freed
// half of the records that the expiring topics had.
func (c *coldCluster) expireRecords(ctx context.Context) (string, error) {
	wantFreed, ackedBefore := c.load.expiring().ackedBytes()/2, c.load.ackedBytes()
	before, err := c.readVolumeStats()
	if err != nil {
		return "", err
	}
	if err := c.load.expiring().setRetention(ctx, c.cluster, fmt.Sprint(c.retention.Seconds(), "s")); err != nil {
		return "", err
	}

	var leastFreed int64
	err = c.poll(ctx, fmt.Sprintf("each node frees %d MiB", wantFreed>>20), func() (bool, error) {
		now, err := c.readVolumeStats()
		leastFreed = coldVolumeBytes
		for id, s := range now { // The order does not matter for a minimum.
			leastFreed = min(leastFreed, before[id].UsedBytes+c.load.ackedBytes()-ackedBefore-s.UsedBytes)
		}
		return leastFreed >= wantFreed, err
	})
	return fmt.Sprintf("freed %d MiB per node", leastFreed>>20), err
}

func (c *coldCluster) replayTopics(ctx context.Context) (string, error) {
	topics := c.load.permanent()
	bytes := topics.ackedBytes()
	read, err := c.countReadBytes([]int{1, 2, 3}, func() error {
		return topics.forEach(func(t *coldTopic) error {
			return t.replay(ctx, c.kafkaAddrs, len(t.latencies(time.Time{}, time.Now())))
		})
	})
	if err != nil {
		return "", err
	}

	return fmt.Sprintf("read %d MiB for %d MiB of records", read>>20, bytes>>20), checkUncached(read, bytes, 3)
}

// checkUncached fails if the nodes have served more old data from memory than their caches may hold.
func checkUncached(readBytes, servedBytes, nodes int64) error {
	if want := servedBytes - nodes*coldCacheBytes; readBytes < want {
		return fmt.Errorf("the nodes served %d MiB with %d MiB of disk reads, want at least %d MiB of uncached reads",
			servedBytes>>20, readBytes>>20, want>>20)
	}
	return nil
}

// countReadBytes returns the bytes that the nodes read from their volumes while f runs.
func (c *coldCluster) countReadBytes(ids []int, f func() error) (bytes int64, err error) {
	before, err := c.readVolumeStats()
	if err != nil {
		return 0, err
	}
	if err := f(); err != nil {
		return 0, err
	}

	after, err := c.readVolumeStats()
	for _, id := range ids {
		bytes += after[id].ReadBytes - before[id].ReadBytes
	}
	return bytes, err
}

func (c *coldCluster) readVolumeStats() (stats map[int]cloudvolume.Stats, err error) {
	stats = map[int]cloudvolume.Stats{}
	for id, v := range c.volumes { // The order does not matter.
		stats[id], err = v.Stats()
		if err != nil {
			return nil, err
		}
	}
	return stats, nil
}

// poll is like waitUntil, but polls seldom enough not to affect the measured latency.
func (c *coldCluster) poll(ctx context.Context, what string, done func() (bool, error)) error {
	return waitUntil(ctx, what, func() (bool, error) {
		time.Sleep(coldPollInterval)
		return done()
	})
}

func (c *coldCluster) verify(ctx context.Context) error {
	if err := c.load.expiring().setRetention(ctx, c.cluster, "unlimited"); err != nil {
		return err
	}

	cutoff := time.Now().Add(-c.retention)
	err := c.load.forEach(func(t *coldTopic) error {
		if t.expires {
			return t.verifyUnexpired(ctx, c.cluster, cutoff)
		}
		return t.verify(ctx)
	})
	if err != nil {
		return err
	}

	logProgress("all unexpired records are verified")
	sealed, err := c.sumMetric(ctx, "multiraft_store_sealed_bytes", 1)
	if err != nil {
		return err
	}
	if sealed == 0 {
		return errors.New("node 1 has sealed nothing")
	}

	logProgress("node 1 has %.0f MiB in sealed files", sealed/(1<<20))
	return c.waitHealthy(ctx)
}
