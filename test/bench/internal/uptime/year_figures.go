package uptime

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// The figures that must level off. Node 1, which runs all year, gives the first four. Node 2, which is
// restarted, gives the others.
const (
	heapMiB = iota
	residentMiB
	diskMiB
	fileCount
	metadataKiB
	restartMillis
	figureCount
)

var figureNames = [figureCount]string{
	"Live heap, MiB", "Resident memory, MiB", "Disk space, MiB", "Files", "Metadata, KiB", "Restart, ms",
}

// growthMax limits the ratio of the last quarter to the second.
const growthMax = 1.1

func (y *year) record(quarter, figure int, value float64) {
	y.samples[quarter][figure] = append(y.samples[quarter][figure], value)
}

func (y *year) sampleRunningNode(ctx context.Context, q int) error {
	usage, usageErr := harness.ReadResourceUsage([]int{y.PID(1)})
	heap, heapErr := y.liveHeapBytes(ctx, 1)
	_, disk, diskErr := harness.DiskUse([]string{y.DataDir(1)})
	files, filesErr := countFiles(y.DataDir(1))

	y.record(q, heapMiB, heap/mebibyte)
	y.record(q, residentMiB, usage.MemoryBytes/mebibyte)
	y.record(q, diskMiB, disk/mebibyte)
	y.record(q, fileCount, files)
	return errors.Join(usageErr, heapErr, diskErr, filesErr)
}

func countFiles(dir string) (count float64, err error) {
	err = filepath.WalkDir(dir, func(_ string, _ fs.DirEntry, err error) error {
		count++
		return err
	})
	return count, err
}

func (y *year) sampleRestart(ctx context.Context, q int) error {
	if code, err := y.Stop(2); err != nil || code != 0 {
		return errors.Join(fmt.Errorf("node 2 stopped with status %d", code), err)
	}

	bytes, err := readMetadataBytes(y.DataDir(2))
	if err != nil {
		return err
	}

	took, err := y.startAndAwaitReady(ctx, 2)
	if err != nil {
		return err
	}

	y.record(q, metadataKiB, float64(bytes)/1024)
	y.record(q, restartMillis, float64(took.Milliseconds()))
	return y.waitHealthy(ctx)
}

// readMetadataBytes returns the size of the metadata's keys and values on a stopped node.
func readMetadataBytes(dataDir string) (bytes int, err error) {
	kv, err := datadir.OpenOffline(dataDir, false)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, kv.Close()) }()

	log, err := store.OpenLog(kv, raftcore.MetadataGroup, 0)
	if err != nil {
		return 0, err
	}
	view, err := kv.View()
	if err != nil {
		return 0, err
	}

	prefix := log.StateMachineKeyPrefix()
	err = view.Scan(prefix, append(slices.Clone(prefix), 0xff), false, func(key, value []byte) bool {
		bytes += len(key) + len(value)
		return true
	})
	return bytes, errors.Join(err, view.Close())
}

func (y *year) formatLatest(q int) string {
	var parts []string
	for i, values := range y.samples[q] {
		parts = append(parts, fmt.Sprintf("%s: %.0f", figureNames[i], values[len(values)-1]))
	}
	return strings.Join(parts, "; ")
}

// level returns a figure's value in one quarter. Disk space rises and falls with the journal's segments, so
// most figures are means. A restart sometimes waits for an election, so its time is the median.
func (y *year) level(q, figure int) (sum float64) {
	values := y.samples[q][figure]
	if figure == restartMillis {
		return slices.Sorted(slices.Values(values))[len(values)/2]
	}

	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

func (y *year) summarize() (err error) {
	var table harness.Table
	for figure, name := range figureNames {
		var row []string
		for q := range quarters {
			row = append(row, harness.FormatNumber(y.level(q, figure)))
		}

		growth := y.level(quarters-1, figure) / y.level(1, figure)
		table.Add(name, append(row, fmt.Sprintf("%.2f", growth))...)
		if growth > growthMax {
			err = errors.Join(err, fmt.Errorf("%q has grown by a factor of %.2f", name, growth))
		}
	}

	fmt.Print("\n", table.Markdown("By quarter:", "Figure", "1", "2", "3", "4", "4 over 2"))
	return err
}
