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
	bitsRate   = 2000 // records a second
	bitsBytes  = 1024 // each
	bitsBefore = 5 * time.Second
	noticeMax  = 45 * time.Second // by the scrub, or by somebody who reads
	exitDamage = 4                // multiraftd's
)

// fileKind is a kind of file in a data directory. What a node reads only when it starts is changed between two of its lives.
type fileKind struct {
	name, glob string
	running    bool
}

var fileKinds = []fileKind{
	{"journal segment", "journal/*.seg", true},
	{"journal segment, at a start", "journal/*.seg", false},
	{"Pebble table", "store/*.sst", false},
	{"Pebble manifest", "store/MANIFEST-*", false},
	{"Pebble options", "store/OPTIONS-*", false},
	{"reserve", "reserve", false},
}

// bits flips one bit in each kind of file of one node of three, under load.
func bits(ctx context.Context, st *stage) (figures string, err error) {
	c, err := st.newCluster(3, len(fileKinds))
	if err != nil {
		return "", err
	}
	defer c.close(&err)
	if err := c.start(ctx); err != nil {
		return "", err
	}
	l, err := c.startLoad(ctx, "bits", st.partitions, "--size", fmt.Sprint(bitsBytes), "--rate", fmt.Sprint(bitsRate), "--window", "65536")
	if err != nil {
		return "", err
	}
	r := rand.New(rand.NewPCG(1, 1))
	victim, next := 3, 4
	var fates []string
	for _, kind := range fileKinds {
		if err := pause(ctx, bitsBefore); err != nil {
			return "", err
		}
		fate, left, err := c.flip(ctx, victim, kind, r)
		if err != nil {
			return "", fmt.Errorf("%s: %w", kind.name, err)
		}
		if left {
			took, err := c.takePlace(ctx, victim, next)
			if err != nil {
				return "", fmt.Errorf("%s: %w", kind.name, err)
			}
			fate += fmt.Sprintf(", and another one had taken its place, by the two lines that it says, after %s", seconds(took))
			victim, next = next, next+1
		}
		progress("%s: %s", kind.name, fate)
		fates = append(fates, kind.name+": "+fate)
	}
	rep, err := l.finish()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("one bit flipped in each kind of file of one node of three, under %d records/s of %d B; %d verified, 0 missing, doubled, changed or reordered; %s",
		bitsRate, bitsBytes, rep.Verify.Acknowledged, strings.Join(fates, "; ")), nil
}

// flip changes one bit in one file of a node, and says what became of it; left = the node has ended for good.
func (c *cluster) flip(ctx context.Context, id int, kind fileKind, r *rand.Rand) (fate string, left bool, err error) {
	if !kind.running {
		if _, err := c.Kill(id); err != nil {
			return "", false, err
		}
	}
	where, err := flipOne(filepath.Join(c.DataDir(id), kind.glob), r)
	if err != nil {
		return "", false, err
	}
	progress("%s of node %d", where, id)
	before, began := strings.Count(c.Tail(id), "replica is corrupt"), time.Now()
	if !kind.running {
		if err := c.Start(id); err != nil {
			return "", false, err
		}
	}
	noticed := false
	err = until(ctx, "the damage is noticed", func() (bool, error) {
		noticed = strings.Count(c.Tail(id), "replica is corrupt") > before
		left = c.PID(id) == 0
		return noticed || left || time.Since(began) > noticeMax, nil
	})
	switch after := time.Since(began); {
	case err != nil:
		return "", false, err
	case left:
		return fmt.Sprintf("the node ended after %s", seconds(after)), true, c.endedForDamage(ctx, id)
	case !noticed:
		return fmt.Sprintf("nothing was wrong after %v", noticeMax), false, c.healthy(ctx)
	default:
		err = c.healthy(ctx)
		return fmt.Sprintf("noticed after %s, and repaired by itself after %s", seconds(after), seconds(time.Since(began))), false, err
	}
}

// flipOne changes one bit somewhere in the largest file that matches, where there is something else than zeros.
func flipOne(glob string, r *rand.Rand) (where string, err error) {
	names, err := filepath.Glob(glob)
	if err != nil {
		return "", err
	}
	var name string
	var size int64
	for _, n := range names {
		if info, err := os.Stat(n); err == nil && info.Size() >= size { // else it has just been deleted
			name, size = n, info.Size()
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

// endedForDamage wants a node to have said what to type.
func (c *cluster) endedForDamage(ctx context.Context, id int) error {
	code, err := c.Wait(ctx, id)
	if err != nil {
		return err
	}
	if log := c.Tail(id); code != exitDamage || !strings.Contains(log, "mrctl node remove ") {
		return fmt.Errorf("node %d ended with %d, and does not say what to type:\n%s", id, code, log)
	}
	return nil
}

// takePlace has another node take the place of one that is lost.
func (c *cluster) takePlace(ctx context.Context, lost, id int) (took time.Duration, err error) {
	began := time.Now()
	if _, err := c.ctl(ctx, "node", "remove", fmt.Sprint(lost), "--force"); err != nil {
		return 0, err
	}
	if err := c.join(ctx, id, 1); err != nil {
		return 0, err
	}
	err = c.healthy(ctx)
	return time.Since(began), err
}
