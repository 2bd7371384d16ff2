package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	snapshotRate = "32MiB" // the most snapshot data that a node sends per second
	// fastElectionTimeout is short to speed up log truncation: nodes enforce retention once every
	// ten election timeouts.
	fastElectionTimeout = "500ms"
	laggingNode         = 3 // the follower that stays down
)

// snapshotTestConfig sets how much data is appended while a follower is down, and how many faults
// are injected into the snapshot that it then receives.
type snapshotTestConfig struct {
	retentionBytes int // the topic's retention limit, which determines the snapshot's size
	// recordsToAppend is the number of records, one per line, to append while the follower is down.
	// Their total size exceeds retentionBytes.
	recordsToAppend       int
	disconnects, bitFlips int
}

var (
	fullSnapshotTestConfig = snapshotTestConfig{
		retentionBytes:  32 << 20,
		recordsToAppend: 60000,
		disconnects:     20,
		bitFlips:        3,
	}
	smallSnapshotTestConfig = snapshotTestConfig{
		retentionBytes:  4 << 20,
		recordsToAppend: 6000,
		disconnects:     2,
		bitFlips:        1,
	}
)

// snapshotCatchUpTest keeps node 3 down until it needs a snapshot, and checks its recovery.
type snapshotCatchUpTest struct {
	cluster         *cluster
	proxy           *faultProxy
	topic           string
	recordsAppended int
	snapshotTestConfig
}

// runSnapshotScenario keeps a follower down until the leader has truncated the log entries that the
// follower lacks. The follower must then catch up from a Raft snapshot. This runs three times:
// without faults, with connections cut during the snapshot transfer, and with bits flipped in the
// transfer.
func runSnapshotScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, err := st.newCluster(3, 0, "--election-timeout", fastElectionTimeout, "--snapshot-rate", snapshotRate)
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	p, err := newProxy(c.PeerAddr(laggingNode), recordPayloadMarker)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, p.Close()) }()

	c.SetAdvertisedPeerAddr(laggingNode, p.Addr())
	if err := c.start(ctx); err != nil {
		return "", err
	}

	b := &snapshotCatchUpTest{cluster: c, proxy: p, topic: "snap", snapshotTestConfig: fullSnapshotTestConfig}
	if st.useSmallWorkloads {
		b.snapshotTestConfig = smallSnapshotTestConfig
	}
	if _, err := c.runMrctl(ctx, "topic", "create", b.topic, "--partitions", "1", "--replicas", "3",
		"--retention-bytes", fmt.Sprint(b.retentionBytes)); err != nil {
		return "", err
	}
	if st.useSmallWorkloads {
		return b.testCatchUpWithFaults(ctx, b.disconnects, b.bitFlips)
	}

	plain, err := b.testCatchUpWithFaults(ctx, 0, 0)
	if err != nil {
		return "", fmt.Errorf("undisturbed: %w", err)
	}

	cut, err := b.testCatchUpWithFaults(ctx, b.disconnects, 0)
	if err != nil {
		return "", fmt.Errorf("cut: %w", err)
	}

	flipped, err := b.testCatchUpWithFaults(ctx, 0, b.bitFlips)
	if err != nil {
		return "", fmt.Errorf("bits flipped: %w", err)
	}
	return fmt.Sprintf("a follower whose log was gone came back: %s; cut: %s; flipped: %s", plain, cut, flipped), nil
}

// testCatchUpWithFaults kills node 3, appends more than the topic retains, and restarts the node
// with faults in its snapshot stream. It checks that the node ends up with every retained record.
func (b *snapshotCatchUpTest) testCatchUpWithFaults(ctx context.Context, cuts, flips int) (string, error) {
	c := b.cluster
	if err := b.killUntilLogTruncated(ctx); err != nil {
		return "", err
	}

	before, err := b.readSnapshotSenderMetrics(ctx)
	if err != nil {
		return "", err
	}

	b.proxy.setFaults(b.retentionBytes, cuts, flips)
	began := time.Now()
	if err := c.Start(laggingNode); err != nil {
		return "", err
	}
	if err := b.waitCaughtUp(ctx); err != nil {
		return "", err
	}

	took := time.Since(began)
	cutsDone, flipsDone := b.proxy.faultCounts()
	after, err := b.readSnapshotSenderMetrics(ctx)
	if err != nil {
		return "", err
	}

	installed, err := c.sumMetric(ctx, "multiraft_replica_snapshots_installed_total", laggingNode)
	if err != nil {
		return "", err
	}

	refused, err := c.sumMetric(ctx, "multiraft_replica_snapshot_chunks_refused_total", laggingNode)
	if err != nil {
		return "", err
	}

	read, err := c.readAndVerifyLines(ctx, b.topic, laggingNode, b.recordsAppended, b.retentionBytes)
	if err != nil {
		return "", err
	}

	resumed := after.streamsResumed - before.streamsResumed
	if cutsDone != cuts || flipsDone != flips || installed < 1 || refused < float64(flips) || resumed < float64(cuts) {
		return "", fmt.Errorf(
			"%d of %d cuts, %d of %d flips, %v snapshots installed, %v chunks refused, %v streams resumed",
			cutsDone, cuts, flipsDone, flips, installed, refused, resumed)
	}

	logProgress("%d cuts, %d flips: caught up after %s", cuts, flips, formatSeconds(took))
	return fmt.Sprintf("%d cuts, %d flips, %.0f streams resumed, %.0f chunks refused, %.0f sent, "+
		"%.0f snapshots installed, %s, %d lines read there as appended",
		cutsDone, flipsDone, resumed, refused, after.chunksSent-before.chunksSent, installed,
		formatSeconds(took), read), nil
}

// killUntilLogTruncated kills the follower (laggingNode), and appends records until the leader has
// truncated the log entries that the follower needs next.
func (b *snapshotCatchUpTest) killUntilLogTruncated(ctx context.Context) error {
	c := b.cluster
	if _, err := c.Kill(laggingNode); err != nil {
		return err
	}

	has := b.recordsAppended
	b.recordsAppended += b.recordsToAppend
	if err := c.appendNumberedLines(ctx, b.topic, has, b.recordsAppended); err != nil {
		return err
	}

	return waitUntil(ctx, "the follower's log is truncated away", func() (bool, error) {
		parts, err := c.describeTopic(ctx, b.topic)
		return err == nil && parts[0].LogStart > int64(has), err
	})
}

// snapshotSenderMetrics holds the snapshot metrics of the sending nodes.
type snapshotSenderMetrics struct{ streamsResumed, chunksSent float64 }

func (b *snapshotCatchUpTest) readSnapshotSenderMetrics(ctx context.Context) (s snapshotSenderMetrics, err error) {
	s.streamsResumed, err = b.cluster.sumMetric(ctx, "multiraft_transport_snapshot_streams_resumed_total", 1, 2)
	if err != nil {
		return s, err
	}
	s.chunksSent, err = b.cluster.sumMetric(ctx, "multiraft_transport_snapshot_chunks_sent_total", 1, 2)
	return s, err
}

// waitCaughtUp waits until the replica on node 3 has applied the same entries as the leader.
func (b *snapshotCatchUpTest) waitCaughtUp(ctx context.Context) error {
	if err := b.cluster.waitHealthy(ctx); err != nil {
		return err
	}
	parts, err := b.cluster.describeTopic(ctx, b.topic)
	if err != nil {
		return err
	}
	return b.cluster.waitReplicasEqual(ctx, parts[0].Group, 3)
}

// waitReplicasEqual waits until a Raft group has n replicas with the same applied index and hash.
func (c *cluster) waitReplicasEqual(ctx context.Context, group uint64, n int) error {
	return waitUntil(ctx, fmt.Sprintf("%d replicas of group %d are equal", n, group), func() (bool, error) {
		var g struct {
			Replicas []struct {
				Applied uint64
				Hash    string
			}
		}

		err := c.runMrctlJSON(ctx, &g, "group", "describe", fmt.Sprint(group))
		if err != nil || len(g.Replicas) != n {
			return false, err
		}

		for _, r := range g.Replicas {
			if r != g.Replicas[0] {
				return false, nil
			}
		}
		return true, nil
	})
}
