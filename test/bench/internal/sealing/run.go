package sealing

import (
	"context"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

type options struct {
	binDir  string
	cases   []string
	phase   time.Duration
	storeGB float64
}

var cases = map[string]func(context.Context, *options, *harness.Table) error{
	"few":         measureFewPartitions,
	"kafka":       measureKafkaReplay,
	"many":        measureManyPartitions,
	"large":       measureLargeEntries,
	"saturated":   measureSaturation,
	"large-store": measureLargeStore,
}

// Run runs the benchmark.
func Run(ctx context.Context, args []string) error {
	var o options
	onVolume := []string{"few", "kafka", "many", "large", "saturated"}

	f := harness.NewFlags("sealing", &o.binDir)
	f.List(&o.cases, "cases", onVolume, "cases to run; large-store is not a default",
		append(onVolume, "large-store")...)
	f.DurationVar(&o.phase, "phase", 20*time.Second, "duration of a phase without sealing")
	f.Float64Var(&o.storeGB, "store-gb", 20, "permanent records in the case large-store, in GB")
	if err := f.Parse(args); err != nil {
		return err
	}

	for _, name := range o.cases {
		var table harness.Table
		err := cases[name](ctx, &o, &table)
		fmt.Print(table.Markdown("Case "+name, "Measurement", "Value"))
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func addNumber(t *harness.Table, name string, value float64) {
	t.Add(name, harness.FormatNumber(value))
}
