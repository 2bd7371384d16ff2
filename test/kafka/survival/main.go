package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// resultsFile holds the published runs. The path is relative to the root of the repository.
const resultsFile = "test/kafka/survival/testdata/results.txt"

type options struct {
	binDir, logDir                  string
	systems, events, clients, roles []string
	rounds, parallel                int
	update                          bool
}

func main() {
	o := options{systems: []string{systemMultiraftd, systemKafka}, clients: clients, roles: roles}
	for _, e := range events {
		o.events = append(o.events, e.name)
	}

	subsetFlag("systems", &o.systems)
	subsetFlag("events", &o.events)
	subsetFlag("clients", &o.clients)
	subsetFlag("roles", &o.roles)
	flag.StringVar(&o.binDir, "bin", "bin", "`directory` of the servers and drivers")
	flag.StringVar(&o.logDir, "logs", "bin/survival/run", "`directory` for the logs and results of this run")
	flag.IntVar(&o.rounds, "rounds", 1, "runs of each event; every run counts")
	flag.IntVar(&o.parallel, "parallel", 1, "events in progress at the same time, each on its own cluster")
	flag.BoolVar(&o.update, "update", false,
		"replace the published results of the cells that ran, and the manual's table")
	flag.Parse()

	if err := run(o); err != nil {
		fmt.Fprintln(os.Stderr, "survival:", err)
		os.Exit(1)
	}
}

// subsetFlag defines a flag that selects some of the initial values of list.
func subsetFlag(name string, list *[]string) {
	all := *list
	flag.Func(name, "comma-separated `list` (default "+strings.Join(all, ",")+")", func(value string) error {
		*list = slices.Compact(slices.Sorted(strings.SplitSeq(value, ",")))
		for _, item := range *list {
			if !slices.Contains(all, item) {
				return fmt.Errorf("unknown name %q", item)
			}
		}
		return nil
	})
}

func run(o options) error {
	if o.rounds < 1 || o.parallel < 1 || flag.NArg() > 0 {
		return errors.New("want only flags, and -rounds and -parallel of at least 1")
	}

	published, err := loadResults(resultsFile)
	if err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	got, err := runTrials(ctx, o)
	worse := got.regressions(published)

	if o.update && err == nil {
		maps.Copy(published.versions, got.versions)
		maps.Copy(published.cells, got.cells)
		err = errors.Join(published.save(resultsFile), updatePage(published))
	}

	if worse != nil {
		return errors.Join(err, fmt.Errorf("%d cells failed:\n%s", len(worse), strings.Join(worse, "\n")))
	}
	if err == nil {
		fmt.Printf("survival: %d cells ran; apart from known client races, none is worse than published\n",
			len(got.cells))
	}
	return err
}

// selectCells returns the roles of each client that takes part in an event.
func selectCells(e event, clients, roles []string) map[string][]string {
	selected := map[string][]string{}
	for _, client := range clients {
		for _, role := range roles {
			if e.hasCell(client, role) {
				selected[client] = append(selected[client], role)
			}
		}
	}
	return selected
}

func planTrials(o options) []*trial {
	var trials []*trial
	for round := 1; round <= o.rounds; round++ {
		for _, e := range events {
			selected := selectCells(e, o.clients, o.roles)
			if !slices.Contains(o.events, e.name) || len(selected) == 0 {
				continue
			}

			for _, system := range o.systems {
				name := fmt.Sprintf("%s-%s-%d", system, e.name, round)
				config := clusterConfig{
					binDir:         o.binDir,
					dir:            filepath.Join(o.logDir, name),
					producerExpiry: e.producerExpiry,
				}
				logger := log.New(os.Stdout, name+": ", log.Ltime|log.Lmsgprefix)
				trials = append(trials, &trial{
					clusterConfig: config,
					system:        system,
					event:         e,
					rolesByClient: selected,
					log:           logger,
				})
			}
		}
	}
	return trials
}

// runTrials starts the next trial while an earlier one still waits for stopped clients.
func runTrials(ctx context.Context, o options) (*results, error) {
	trials := planTrials(o)
	perTrial := make([]*results, len(trials))
	errs := make([]error, len(trials))

	var running sync.WaitGroup
	slots := make(chan struct{}, o.parallel)
	for i, t := range trials {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}

		running.Go(func() {
			release := sync.OnceFunc(func() { <-slots })
			defer release()

			perTrial[i], errs[i] = t.run(ctx, release)
			if errs[i] != nil {
				t.log.Println(errs[i])
				errs[i] = fmt.Errorf("%s: %w", t.dir, errs[i])
			}
		})
	}
	running.Wait()

	all := newResults()
	for _, r := range perTrial {
		if r != nil {
			all.add(r)
		}
	}
	return all, errors.Join(append(errs, ctx.Err())...)
}
