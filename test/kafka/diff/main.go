package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	defaultSeed            = 1
	fullRandomScriptCount  = 200
	shortRandomScriptCount = 10

	// multiraftdClusterAgeMax is the age after which a multiraftd cluster gets no more test
	// scripts. The remaining scripts run on a new cluster. The reason is that multiraftd starts to
	// balance leaders after one minute, which would move them away from the brokers that the
	// scripts chose.
	multiraftdClusterAgeMax = 35 * time.Second
)

// options holds the command-line flags.
type options struct {
	testPlan
	binDir, resultsDir string
	// clusters names the clusters to run the scripts against. For any other cluster, the recording
	// of an earlier run is loaded from resultsDir.
	clusters           []string
	parallelScriptsMax int
}

func main() {
	o, err := parseFlags(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	if err == nil {
		err = run(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "test-kafka-diff:", err)
		os.Exit(1)
	}
}

func parseFlags(args []string) (o options, err error) {
	flags := flag.NewFlagSet("kafkadiff", flag.ContinueOnError)
	flags.StringVar(&o.binDir, "bin", "bin", "directory with multiraftd, mrctl and kafka/server")
	flags.StringVar(&o.resultsDir, "results", "bin/kafka/diff-results",
		"directory for the recordings, the report and the servers' logs")
	flags.BoolVar(&o.short, "short", false, "run one sweep of each request type, and fewer random sequences")
	flags.IntVar(&o.randomScriptCount, "sequences", -1, fmt.Sprintf(
		"number of random sequences; -1 means %d, or %d with -short", fullRandomScriptCount, shortRandomScriptCount))
	flags.Uint64Var(&o.seed, "seed", defaultSeed, "seed of the first random sequence; each further sequence adds 1")
	flags.IntVar(&o.parallelScriptsMax, "parallel", 16, "number of scripts that run concurrently on each cluster")

	pattern := flags.String("run", "",
		"run only the scripts whose whole name matches this regular expression, such as 'sweep/Fetch/.*'")
	clusters := flags.String("record", kafkaName+","+multiraftdName,
		"clusters to run, or none; the recordings of the others are loaded from -results")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || o.parallelScriptsMax < 1 {
		return o, errors.New("arguments are not accepted, and -parallel must be at least 1")
	}

	if o.randomScriptCount < 0 {
		o.randomScriptCount = fullRandomScriptCount
		if o.short {
			o.randomScriptCount = shortRandomScriptCount
		}
	}

	o.clusters = strings.Split(*clusters, ",")
	for _, name := range o.clusters {
		if name != kafkaName && name != multiraftdName && name != "none" {
			return o, fmt.Errorf("-record: unknown cluster %q; use %s, %s or none", name, kafkaName, multiraftdName)
		}
	}

	if *pattern != "" {
		o.filter, err = regexp.Compile("^(?:" + *pattern + ")$")
	}
	return o, err
}

func run(ctx context.Context, o options) error {
	accepted, err := parseAcceptedDifferences(acceptedDifferencesYAML)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(o.resultsDir, 0o755); err != nil {
		return err
	}

	kafka, multiraftd, err := recordBothClusters(ctx, o)
	if errors.Is(err, errKafkaNotReady) {
		return errors.Join(fmt.Errorf("not run: %w", err), reportNotRun(errKafkaNotReady.Error()))
	}
	if err != nil {
		return err
	}

	r, err := compareRecordings(o.testPlan, kafka, multiraftd, accepted)
	if err != nil {
		return err
	}

	var full bytes.Buffer
	path := filepath.Join(o.resultsDir, "report.txt")
	if err := errors.Join(r.write(os.Stdout, true), r.write(&full, false),
		os.WriteFile(path, full.Bytes(), 0o644)); err != nil {
		return err
	}
	if !r.passed() {
		return fmt.Errorf("failed; %s lists every failure with both responses", path)
	}
	if scripts := r.scriptsNotRun(); len(scripts) > 0 {
		return reportNotRun("Apache Kafka did not reach the state needed by " + strings.Join(scripts, ", "))
	}
	return nil
}

// reportNotRun passes the reason to .ci/run, if that has started this program.
func reportNotRun(reason string) error {
	path := os.Getenv("NOT_RUN_FILE")
	if path == "" {
		return nil
	}
	return os.WriteFile(path, []byte(reason+"\n"), 0o644)
}

// recordBothClusters runs the scripts against Kafka and multiraftd concurrently, and returns both
// recordings. For a cluster that o.clusters omits, it loads the recording of an earlier run.
func recordBothClusters(ctx context.Context, o options) (kafka, multiraftd *recording, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	offers := &offeredVersions{versionsReady: make(chan struct{})}
	obtain := func(r recorder) *recording {
		result, err := r.recordOrLoad(ctx)
		if err != nil {
			cancel(fmt.Errorf("%s: %w", r.name, err))
		}
		return result
	}

	var wg sync.WaitGroup
	wg.Go(func() {
		multiraftd = obtain(recorder{
			options:            o,
			name:               multiraftdName,
			start:              startMultiraftd,
			clusterAgeMax:      multiraftdClusterAgeMax,
			multiraftdVersions: offers,
		})
	})

	wg.Go(func() {
		kafka = obtain(recorder{options: o, name: kafkaName, start: startKafka, multiraftdVersions: offers})
	})
	wg.Wait()
	return kafka, multiraftd, context.Cause(ctx)
}

// offeredVersions shares the request versions that multiraftd supports between the concurrent test
// runs against Kafka and multiraftd, so that both send the same versions.
type offeredVersions struct {
	once          sync.Once
	versionsReady chan struct{} // closed when versions is set
	versions      apiVersions
}

func (o *offeredVersions) set(versions apiVersions) {
	o.once.Do(func() {
		o.versions = versions
		close(o.versionsReady)
	})
}

// recorder runs the test scripts against either Kafka or multiraftd, and records the responses.
type recorder struct {
	options
	name  string
	start startFunc
	// clusterAgeMax is the age at which the recorder replaces the cluster with a new one for the
	// remaining scripts. 0 means no limit.
	clusterAgeMax      time.Duration
	multiraftdVersions *offeredVersions

	result         recording
	pendingScripts []scriptSpec
}

func (r *recorder) recordOrLoad(ctx context.Context) (*recording, error) {
	path := recordingPath(r.resultsDir, r.name)
	if !slices.Contains(r.clusters, r.name) {
		loaded, err := loadRecording(path)
		if err == nil && r.name == multiraftdName {
			r.multiraftdVersions.set(loaded.Offered)
		}
		return loaded, err
	}

	for round := 1; round == 1 || len(r.pendingScripts) > 0; round++ {
		if err := r.runScriptsOnNewCluster(ctx, round); err != nil {
			return nil, err
		}
	}
	return &r.result, r.result.save(path)
}

// runScriptsOnNewCluster starts a cluster, runs queued test scripts on it, and stops it.
func (r *recorder) runScriptsOnNewCluster(ctx context.Context, round int) (err error) {
	dir, err := os.MkdirTemp("", "kafkadiff-"+r.name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.saveLogs(dir, round), os.RemoveAll(dir)) }()

	started := time.Now()
	processes, err := r.start(ctx, r.binDir, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, processes.exitError(), processes.stop()) }()

	c := &cluster{servers: processes}
	err = c.prepare(ctx)
	if r.name == kafkaName && errors.Is(err, errStateNotReached) {
		return fmt.Errorf("%w: %w", errKafkaNotReady, err)
	}
	if err != nil {
		return err
	}
	if r.name == multiraftdName {
		r.multiraftdVersions.set(c.supportedVersions)
	}

	select {
	case <-r.multiraftdVersions.versionsReady:
	case <-ctx.Done():
		return ctx.Err()
	}

	if round == 1 {
		r.result.Offered, r.pendingScripts = r.multiraftdVersions.versions, r.scripts(r.multiraftdVersions.versions)
	}

	ready := time.Since(started)
	r.runPendingScripts(ctx, c, started)
	fmt.Printf("%s: ready after %.0f s, stopped after %.0f s; %d scripts done, %d left\n",
		r.name, ready.Seconds(), time.Since(started).Seconds(), len(r.result.Transcripts), len(r.pendingScripts))
	return ctx.Err()
}

// runPendingScripts starts the pending scripts in order, until none is left or the cluster is older
// than clusterAgeMax. It waits for the started scripts.
func (r *recorder) runPendingScripts(ctx context.Context, c *cluster, started time.Time) {
	var wg sync.WaitGroup
	defer wg.Wait()

	var mu sync.Mutex // guards r.result
	slots := make(chan struct{}, r.parallelScriptsMax)
	for count := 0; len(r.pendingScripts) > 0 && ctx.Err() == nil; count++ {
		spec := r.pendingScripts[0]
		if spec.runsAlone {
			wg.Wait()
		}

		slots <- struct{}{}
		if count > 0 && r.clusterAgeMax > 0 && time.Since(started) > r.clusterAgeMax {
			return
		}

		r.pendingScripts = r.pendingScripts[1:]
		wg.Go(func() {
			defer func() { <-slots }()
			t := runScript(ctx, c, r.result.Offered, spec)
			mu.Lock()
			defer mu.Unlock()
			r.result.Transcripts = append(r.result.Transcripts, t)
		})
	}
}

// saveLogs copies the servers' logs from dir to the results directory.
func (r *recorder) saveLogs(dir string, round int) error {
	logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil {
		return err
	}

	for _, log := range logs {
		text, err := os.ReadFile(log)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(r.resultsDir, fmt.Sprintf("%s%d-%s", r.name, round, filepath.Base(log))),
			text, 0o644); err != nil {
			return err
		}
	}

	return nil
}
