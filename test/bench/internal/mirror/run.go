package mirror

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	recordBytes   = 1000
	recordsPerMB  = 1_000_000 / recordBytes
	fewPartitions = 12
	// waitTimeout limits one wait for a copy or a promotion.
	waitTimeout = 3 * time.Minute

	lagGoalMillis = 100
	// manyPartitionsLagGoalMillis is higher, because every record then needs its own Raft entry.
	manyPartitionsLagGoalMillis = 200

	memoryGoalMB      = 150
	resumeGoalSeconds = 2
)

type options struct {
	binDir                        string
	cases                         []string
	rounds, backlogMB, partitions int
	duration                      time.Duration
}

// benchmark holds what all cases share.
type benchmark struct {
	options
	dir            string // for the source's data, the backup, and logs
	source         *sourceBroker
	results, goals harness.Table
}

var cases = map[string]func(*benchmark, context.Context) error{
	"catch-up":   (*benchmark).runCatchUp,
	"lag":        (*benchmark).runLag,
	"promote":    (*benchmark).runPromote,
	"partitions": (*benchmark).runPartitions,
}

// caseOrder ends with the case that leaves many partitions at the source.
var caseOrder = []string{"catch-up", "lag", "promote", "partitions"}

func parseOptions(args []string) (o options, err error) {
	flags := harness.NewFlags("mirror", &o.binDir)
	flags.List(&o.cases, "cases", caseOrder, "cases to run", caseOrder...)
	flags.Rounds(&o.rounds, 5, "rounds of the cases catch-up and promote")
	flags.IntVar(&o.backlogMB, "backlog-mb", 200, "size of the backlog, in MB")
	flags.IntVar(&o.partitions, "partitions", 1000, "partition count of the case partitions")
	flags.DurationVar(&o.duration, "duration", 15*time.Second, "time for which the lag is measured")
	flags.Short("-rounds=1", "-backlog-mb=100", "-duration=5s")

	err = flags.Parse(args)
	if err == nil && (o.backlogMB < 1 || o.partitions < 1 || o.duration < time.Second) {
		err = errors.New("-backlog-mb and -partitions must be positive, and -duration at least 1s")
	}
	return o, err
}

// Run runs the benchmark with the given flags. If a case fails, the others still run.
func Run(ctx context.Context, args []string) (err error) {
	b := &benchmark{}
	b.options, err = parseOptions(args)
	if err != nil {
		return err
	}

	b.dir, err = os.MkdirTemp("", "multiraftd-mirror-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()

	b.source, err = startSource(ctx, b.binDir, b.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.source.close()) }()

	for _, name := range caseOrder {
		if !slices.Contains(b.cases, name) {
			continue
		}

		caseErr := cases[name](b, ctx)
		if caseErr != nil {
			err = errors.Join(err, fmt.Errorf("case %s: %w", name, caseErr))
		}
	}

	fmt.Print(b.results.Markdown("Results", "Measurement", "Value"))
	fmt.Print(b.goals.Markdown("Goals", "Measurement", "Goal", "Measured", "Met"))
	return err
}
