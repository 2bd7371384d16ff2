package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
)

// testReplicaRolledBack restores the disk of node 2 from an older copy, so that the node's replica
// of the topic "log" lacks entries that it has acknowledged. That replica must never run again, and
// is replaced automatically.
func (w *suggestedFixCluster) testReplicaRolledBack(ctx context.Context) error {
	for tries := 1; ; tries++ {
		done, err := w.rollBackDisk(ctx, 2)
		if err != nil {
			return err
		}
		if done {
			break
		}
		if tries == rollbackTriesMax {
			return fmt.Errorf("leadership or the metadata changed in each of %d tries", tries)
		}
		if err := errors.Join(w.Start(2), w.waitHealthy(ctx)); err != nil {
			return err
		}
	}

	known := strings.Count(w.Log(2), lostEntriesMessage)
	if err := w.Start(2); err != nil {
		return err
	}

	return waitUntil(ctx, "node 2 sees what its disk has lost", func() (bool, error) {
		return strings.Count(w.Log(2), lostEntriesMessage) > known, nil
	})
}

// lostEntriesMessage is what a node logs about a replica that has lost acknowledged entries.
const lostEntriesMessage = "its log is missing entries that it had acknowledged"

// rollBackDisk simulates a disk that loses acknowledged writes. It copies the data directory of
// node n, appends to the topic "log", kills the node, and restores the copy. Node n must be the one
// that runs on the loopDeviceDisk.
//
// It returns false, and restores nothing, if either of these happened after the copy was taken:
//
//   - The partition of "log" got a new Raft term. A new leader would not know which entries the
//     node had acknowledged.
//   - The cluster metadata changed. Rolled-back metadata is a different fault.
func (w *suggestedFixCluster) rollBackDisk(ctx context.Context, n int) (done bool, err error) {
	if _, err := w.runMrctl(ctx, "partition", "transfer-leader", "log", "0", "--to", "1"); err != nil {
		return false, err
	}

	before, err := w.readTermAndCommit(ctx)
	if err != nil {
		return false, err
	}

	back := w.DataDir(n) + ".back"
	if err := w.disk.freeze(ctx); err != nil {
		return false, err
	}

	copied := os.CopyFS(back, os.DirFS(w.DataDir(n)))
	if err := errors.Join(copied, w.disk.thaw(ctx), w.appendMoreLines(ctx, 500), w.waitHealthy(ctx),
		w.waitCaughtUp(ctx, "log")); err != nil {
		return false, err
	}
	if _, err := w.Kill(n); err != nil {
		return false, err
	}

	after, err := w.readTermAndCommit(ctx)
	if err != nil || after != before {
		return false, errors.Join(err, os.RemoveAll(back))
	}
	if err := errors.Join(removeDirContents(w.DataDir(n)), os.CopyFS(w.DataDir(n), os.DirFS(back)),
		os.RemoveAll(back)); err != nil {
		return false, fmt.Errorf("restoring a data directory: %w", err)
	}
	return true, nil
}

// waitCaughtUp waits until all replicas of a topic's first partition have acknowledged its whole
// log. This ensures that a later disk rollback loses acknowledged entries.
func (w *suggestedFixCluster) waitCaughtUp(ctx context.Context, topic string) error {
	parts, err := w.describeTopic(ctx, topic)
	if err != nil {
		return err
	}
	return w.waitRaftLogReplicated(ctx, parts[0].Group)
}

func (w *suggestedFixCluster) waitRaftLogReplicated(ctx context.Context, group uint64) error {
	return waitUntil(ctx, "all replicas have acknowledged the log", func() (bool, error) {
		var g struct{ Replicas []replicaProgress }
		if err := w.runMrctlJSON(ctx, &g, "group", "describe", fmt.Sprint(group)); err != nil {
			return false, err
		}

		for _, r := range g.Replicas {
			if r.Role == "leader" {
				return r.allMembersCaughtUp(), nil
			}
		}
		return false, nil
	})
}

// replicaProgress is one replica in the output of `mrctl group describe`. For the leader, Detail
// holds the Raft match index of each member.
type replicaProgress struct {
	Role      string
	LastIndex uint64 `json:"last_index"`
	Detail    *struct{ Members []struct{ Match uint64 } }
}

func (a *replicaProgress) allMembersCaughtUp() bool {
	if a.Detail == nil {
		return false
	}

	for _, m := range a.Detail.Members {
		if m.Match != a.LastIndex {
			return false
		}
	}
	return true
}

const metadataRaftGroupID = 1

// termAndCommit holds two values that a test compares to detect a leader election or a metadata
// change. They are the Raft term of the single partition of the topic "log", and the commit index
// of the metadata Raft group.
type termAndCommit struct{ logTopicTerm, metadataCommitIndex uint64 }

func (w *suggestedFixCluster) readTermAndCommit(ctx context.Context) (r termAndCommit, err error) {
	parts, err := w.describeTopic(ctx, "log")
	if err != nil {
		return r, err
	}

	var meta struct{ Replicas []struct{ Commit uint64 } }
	if err := w.runMrctlJSON(ctx, &meta, "group", "describe", fmt.Sprint(metadataRaftGroupID)); err != nil {
		return r, err
	}

	r.logTopicTerm = parts[0].Term
	for _, replica := range meta.Replicas {
		r.metadataCommitIndex = max(r.metadataCommitIndex, replica.Commit)
	}
	return r, nil
}

// expectProblemAfterRestart starts a node and waits until `mrctl cluster health` reports a
// problem that matches pattern. The report must suggest restarting the node. The function restarts
// it, and checks that the problem is reported again.
func (w *suggestedFixCluster) expectProblemAfterRestart(
	ctx context.Context, id int, pattern string,
) (r healthProblem, err error) {
	for range 2 {
		if err := w.Start(id); err != nil {
			return r, err
		}

		r, err = w.waitForHealthProblem(ctx, pattern)
		if err != nil {
			return r, err
		}
		if !strings.Contains(r.Try,
			fmt.Sprintf("restart node %d and keep its log for a bug report. If the replica fails again, ", id)) {
			return r, fmt.Errorf("the remedy is %q", r.Try)
		}
		if _, err := w.Kill(id); err != nil {
			return r, err
		}
	}
	return r, w.Start(id)
}

// testNodeRolledBack restores an older copy of a node's data directory, as a virtual machine
// snapshot would. The node's metadata replica has then lost acknowledged entries and is stopped
// permanently, so the whole node must be replaced.
//
// The test pauses the node to take the copy, and does not restart it. The cluster would immediately
// reject a copy from before the node's last restart, which is not the fault under test.
func (w *suggestedFixCluster) testNodeRolledBack(ctx context.Context) error {
	n := w.nodeToReplace
	back := w.DataDir(n) + ".back"
	if err := syscall.Kill(w.PID(n), syscall.SIGSTOP); err != nil {
		return fmt.Errorf("pausing node %d: %w", n, err)
	}

	err := os.CopyFS(back, os.DirFS(w.DataDir(n)))
	if err = errors.Join(err, syscall.Kill(w.PID(n), syscall.SIGCONT)); err != nil {
		return fmt.Errorf("copying a data directory: %w", err)
	}
	if err := errors.Join(w.waitHealthy(ctx), w.appendMoreLines(ctx, 500)); err != nil {
		return err
	}

	// Create a topic, so that the metadata log gains entries that the copied data directory lacks.
	if _, err := w.runMrctl(ctx, "topic", "create", "since", "--partitions", "1", "--replicas", "3"); err != nil {
		return err
	}
	if err := errors.Join(w.waitHealthy(ctx), w.waitRaftLogReplicated(ctx, metadataRaftGroupID),
		w.waitCaughtUp(ctx, "log")); err != nil {
		return err
	}
	if _, err := w.Kill(n); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(w.DataDir(n)), os.Rename(back, w.DataDir(n))); err != nil {
		return err
	}

	r, err := w.expectProblemAfterRestart(ctx, n,
		fmt.Sprintf("^the replica of the metadata Raft group on node %d has failed", n))
	if err != nil {
		return err
	}

	// The health report suggests stopping the node before replacing it.
	if _, err := w.Kill(n); err != nil {
		return err
	}
	return w.replaceWithNewNode(ctx, r)
}
