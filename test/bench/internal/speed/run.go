package speed

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os/exec"
	"regexp"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	baselineName = "baseline"
	scaleMax     = 5
)

// options holds the command-line flags.
type options struct {
	binDir     string
	build      string
	baselines  []string
	rows       *regexp.Regexp
	cases      []string
	useKafka   bool
	rounds     int
	scale      float64
	partitions int
	profileDir string
}

// series holds one system's results of all rounds.
type series = harness.Series[result]

var cases = map[string]func(context.Context, *options) ([]series, error){
	"reads":     compareCachedReads,
	"consumers": compareConsumers,
	"replay":    compareReplays,
	"latency":   compareLatencies,
	"sustained": compareSustainedWrites,
	"stages":    compareStages,
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) (failures error) {
	o, err := parseFlags(args)
	if err != nil {
		return err
	}

	for _, name := range o.cases {
		began := time.Now()
		all, err := cases[name](ctx, o)
		log.Printf("case %s took %v", name, time.Since(began).Round(time.Second))
		fmt.Print(markdown("Case "+name, all))

		if err != nil {
			log.Printf("case %s FAILED: %v", name, err)
			failures = errors.Join(failures, fmt.Errorf("case %s: %w", name, err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return failures
}

func parseFlags(args []string) (*options, error) {
	var o options
	names := []string{"reads", "consumers", "replay", "latency", "sustained", "stages"}

	f := harness.NewFlags("speed", &o.binDir)
	f.List(&o.cases, "cases", names, "cases to run; replay, latency and sustained need root", names...)
	f.StringVar(&o.build, "build", "", "measure the multiraftd binary `PATH` instead of the one in -bin")
	f.Repeated(&o.baselines, "baseline",
		"also measure the multiraftd binary `PATH`, which must not be newer; may be repeated, oldest first")
	rows := f.String("rows", "", "run only the rows of the case consumers whose names match `REGEXP`")
	f.BoolVar(&o.useKafka, "kafka", true,
		"also measure Apache Kafka in the cases reads, consumers, latency and sustained")
	f.Rounds(&o.rounds, 5, "how often each system is measured in each case")
	f.Float64Var(&o.scale, "scale", 1, "multiplies the sizes and durations")
	f.IntVar(&o.partitions, "partitions", 0,
		fmt.Sprintf("partitions in the case stages, at least %d; the default depends on the batch size", partitionsMin))
	f.StringVar(&o.profileDir, "profile", "", "keep the CPU profiles of the case stages in `DIR`")
	f.Short("-rounds=1", "-scale=0.2")
	if err := f.Parse(args); err != nil {
		return nil, err
	}

	if !(o.scale > 0 && o.scale <= scaleMax) { // This form also rejects NaN.
		return nil, fmt.Errorf("-scale must be above 0 and at most %d", scaleMax)
	}
	if o.partitions != 0 && o.partitions < partitionsMin {
		return nil, fmt.Errorf("-partitions must be at least %d, so that each Raft entry has one batch", partitionsMin)
	}
	for _, baseline := range o.baselines {
		if _, err := exec.LookPath(baseline); err != nil {
			return nil, fmt.Errorf("-baseline: %w", err)
		}
	}

	var err error
	if o.rows, err = regexp.Compile(*rows); err != nil {
		return nil, fmt.Errorf("-rows: %w", err)
	}
	return &o, nil
}

// systems returns the configurations of this build, the baselines and Kafka, as far as the flags select
// them. Each is a copy of config.
func (o *options) systems(config harness.Config) []harness.Config {
	config.BinDir = o.binDir
	// A saturated machine must not cause elections, because the client does not retry.
	config.Flags = slices.Concat([]string{"--election-timeout", "5s"}, config.Flags)

	build, kafka := config, config
	build.Name, build.Binary = harness.Multiraftd, o.build
	kafka.Name, kafka.UseApacheKafka = harness.Kafka, true

	systems := []harness.Config{build}
	for i, binary := range o.baselines {
		baseline := config
		baseline.Name, baseline.Binary = baselineName, binary
		if i > 0 {
			baseline.Name = fmt.Sprint(baselineName, " ", i+1)
		}
		systems = append(systems, baseline)
	}
	if o.useKafka {
		systems = append(systems, kafka)
	}
	return systems
}

// builds is like systems without Kafka.
func (o *options) builds(config harness.Config) []harness.Config {
	return slices.DeleteFunc(o.systems(config), func(c harness.Config) bool { return c.UseApacheKafka })
}

// runRounds measures each system once per round, and logs each result.
func (o *options) runRounds(
	ctx context.Context, systems []harness.Config, measure func(system int, r *result) error,
) ([]series, error) {
	var names []string
	for _, s := range systems {
		names = append(names, s.Name)
	}

	return harness.RunRounds(ctx, o.rounds, names, func(system int) (*result, error) {
		var r result
		err := measure(system, &r)
		return &r, err
	})
}

func (o *options) scaled(d time.Duration) time.Duration { return time.Duration(float64(d) * o.scale) }
