package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	bitFlipLoadRate         = 2000 // records per second
	bitFlipRecordBytes      = 1024
	bitFlipWarmup           = 5 * time.Second
	corruptionDetectTimeout = 45 * time.Second // time limit for a node to detect the corruption
	exitCorrupt             = 4                // multiraftd's exit code when its storage is corrupt
)

// dataFileKind is a kind of file in a node's data directory that the bit flip scenario corrupts.
// Unless flipWhileRunning is set, the scenario flips the bit while the node is down, so that the
// node reads the corrupt file at startup.
type dataFileKind struct {
	name, glob       string
	flipWhileRunning bool
	isAlwaysDetected bool // the newest such file has no unused bytes
}

var dataFileKinds = []dataFileKind{
	{name: "journal segment", glob: "journal/*.seg", flipWhileRunning: true},
	{name: "journal segment, at a start", glob: "journal/*.seg"},
	{name: "Pebble table", glob: "store/*.sst"},
	{name: "Pebble manifest", glob: "store/MANIFEST-*", isAlwaysDetected: true},
	{name: "Pebble options", glob: "store/OPTIONS-*"},
	{name: "reserve", glob: "reserve"},
}

// runBitFlips flips one bit in each kind of file on one of three nodes, under load.
func runBitFlips(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, err := st.newCluster(3, len(dataFileKinds))
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}

	l, err := c.startLoad(ctx, "bits", st.partitions, "--size", fmt.Sprint(bitFlipRecordBytes),
		"--rate", fmt.Sprint(bitFlipLoadRate), "--window", "65536")
	if err != nil {
		return "", err
	}

	r := rand.New(rand.NewPCG(1, 1))
	victim, next := 3, 4
	var outcomes []string
	for _, kind := range dataFileKinds {
		if err := sleepWithContext(ctx, bitFlipWarmup); err != nil {
			return "", err
		}

		outcome, exited, err := c.flipBitOnNode(ctx, victim, kind, r)
		if err != nil {
			return "", fmt.Errorf("%s: %w", kind.name, err)
		}

		if exited {
			took, err := c.replaceNode(ctx, victim, next)
			if err != nil {
				return "", fmt.Errorf("%s: %w", kind.name, err)
			}
			outcome += fmt.Sprintf(", and was replaced after %s using the two commands that it printed",
				formatSeconds(took))
			victim, next = next, next+1
		}

		logProgress("%s: %s", kind.name, outcome)
		outcomes = append(outcomes, kind.name+": "+outcome)
	}

	rep, err := l.stopAndVerify()
	if err != nil {
		return "", err
	}

	return fmt.Sprintf("one bit flipped in each kind of file of one node of three, under %d records/s of %d B; "+
		"%d verified, 0 missing, doubled, changed or reordered; %s",
		bitFlipLoadRate, bitFlipRecordBytes, rep.Verify.Acknowledged, strings.Join(outcomes, "; ")), nil
}

// flipBitOnNode flips one bit in a file of node id and describes the outcome. exited reports
// whether the node exited because of the corruption.
func (c *cluster) flipBitOnNode(
	ctx context.Context, id int, kind dataFileKind, r *rand.Rand,
) (outcome string, exited bool, err error) {
	if !kind.flipWhileRunning {
		if _, err := c.Kill(id); err != nil {
			return "", false, err
		}
	}

	where, err := flipBitInFile(filepath.Join(c.DataDir(id), kind.glob), kind.isAlwaysDetected, r)
	if err != nil {
		return "", false, err
	}

	logProgress("%s of node %d", where, id)
	before := strings.Count(c.Log(id), "replica is corrupt")
	began := time.Now()
	if !kind.flipWhileRunning {
		if err := c.Start(id); err != nil {
			return "", false, err
		}
	}

	noticed := false
	err = waitUntil(ctx, "the damage is noticed", func() (bool, error) {
		noticed = strings.Count(c.Log(id), "replica is corrupt") > before
		exited = c.PID(id) == 0
		return noticed || exited || time.Since(began) > corruptionDetectTimeout, nil
	})
	after := time.Since(began)
	if err == nil && !exited {
		err = c.waitHealthy(ctx)
		exited = c.PID(id) == 0 // a node with a corrupt index reports corrupt replicas while it stops
	}

	switch {
	case exited:
		return fmt.Sprintf("the node ended after %s", formatSeconds(after)), true, c.expectCorruptionExit(ctx, id)
	case err != nil:
		return "", false, err
	case !noticed && kind.isAlwaysDetected:
		return "", false, fmt.Errorf("%s was not noticed", where)
	case !noticed:
		return fmt.Sprintf("nothing was wrong after %v", corruptionDetectTimeout), false, nil
	default:
		return fmt.Sprintf("noticed after %s, and repaired by itself after %s",
			formatSeconds(after), formatSeconds(time.Since(began))), false, nil
	}
}

// flipBitInFile flips a random bit in the largest file that matches glob, or in the newest one. It
// prefers a nonzero byte.
func flipBitInFile(glob string, useNewest bool, r *rand.Rand) (where string, err error) {
	names, err := filepath.Glob(glob)
	if err != nil {
		return "", err
	}

	var name string
	var size int64
	for _, n := range names {
		// Stat fails if the file was just deleted.
		if info, err := os.Stat(n); err == nil && (useNewest || info.Size() >= size) {
			name = n
			size = info.Size()
		}
	}

	if size == 0 {
		return "", fmt.Errorf("no file %s with anything in it", glob)
	}

	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	b := make([]byte, 1)
	at := int64(0)
	for range 1000 {
		at = r.Int64N(size)
		if _, err := f.ReadAt(b, at); err != nil {
			return "", err
		}
		if b[0] != 0 {
			break
		}
	}

	b[0] ^= 1 << r.IntN(8)
	_, err = f.WriteAt(b, at)
	return fmt.Sprintf("a bit of byte %d of %d in %s", at, size, filepath.Base(name)), err
}

// expectCorruptionExit checks that a node exited with exitCorrupt and logged the command that
// removes it.
func (c *cluster) expectCorruptionExit(ctx context.Context, id int) error {
	code, err := c.Wait(ctx, id)
	if err != nil {
		return err
	}
	if log := c.LogTail(id); code != exitCorrupt || !strings.Contains(log, "mrctl node remove ") {
		return fmt.Errorf("node %d exited with code %d, want the corruption exit code and recovery commands:\n%s",
			id, code, log)
	}
	return nil
}

// replaceNode removes node lostID from the cluster, and joins node newID in its place.
func (c *cluster) replaceNode(ctx context.Context, lostID, newID int) (took time.Duration, err error) {
	began := time.Now()
	if _, err := c.runMrctl(ctx, "node", "remove", fmt.Sprint(lostID), "--force"); err != nil {
		return 0, err
	}
	if err := c.joinNode(ctx, newID, 1); err != nil {
		return 0, err
	}

	err = c.waitHealthy(ctx)
	return time.Since(began), err
}
