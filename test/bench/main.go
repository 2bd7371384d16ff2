package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/multiraftd/multiraftd/test/bench/internal/admin"
	"github.com/multiraftd/multiraftd/test/bench/internal/cost"
	"github.com/multiraftd/multiraftd/test/bench/internal/grpc"
	"github.com/multiraftd/multiraftd/test/bench/internal/kafka"
	"github.com/multiraftd/multiraftd/test/bench/internal/soak"
	"github.com/multiraftd/multiraftd/test/bench/internal/speed"
	"github.com/multiraftd/multiraftd/test/bench/internal/startup"
	"github.com/multiraftd/multiraftd/test/bench/internal/tenants"
	"github.com/multiraftd/multiraftd/test/bench/internal/tiering"
	"github.com/multiraftd/multiraftd/test/bench/internal/uptime"
	"github.com/multiraftd/multiraftd/test/testkit/cloudvolume"
)

// cases lists the benchmarks. The first is the default.
var cases = []struct {
	name    string
	run     func(ctx context.Context, args []string) error
	summary string
}{
	{"grpc", grpc.Run, "mrbench against three nodes; also compares builds and flags (1 minute)"},
	{"kafka", kafka.Run, "Apache Kafka's own tools and hard loads, compared with Kafka (50 minutes; -short for 3)"},
	{"cost", cost.Run, "CPU time and work per batch, compared with a minimal server and other builds (3 minutes)"},
	{"speed", speed.Run, "reads, fan-out, volumes and serial stages, compared with other builds (root; 25 minutes)"},
	{"tiering", tiering.Run, "remote reads, a move and a paused object store (14 minutes; -short for 2)"},
	{"startup", startup.Run, "the time to the first consumed record, compared with Kafka and kfake (3 minutes)"},
	{"soak", soak.Run, "checks that memory, disk use and p99 stay flat under a mixed workload (30 minutes)"},
	{"year", uptime.RunYear, "checks that a year of throwaway applications leaves nothing growing (18 minutes)"},
	{"memory", uptime.RunMemory, "fills every limit on nodes with a real limit of 512 MiB (root; 10 minutes)"},
	{"delays", uptime.RunDelays, "holds five million delayed jobs on nodes of 256 MiB (root; 10 minutes)"},
	{"readers", uptime.RunReaders, "serves 150 readers over TLS from nodes of 256 MiB (root; 2 minutes)"},
	{"tenants", tenants.Run, "a steady tenant beside careless ones, compared with Kafka (14 minutes)"},
	{"admin", admin.Run, "every request and command at two sizes, compared with Kafka (7 minutes; -short for 1)"},
}

func main() {
	cloudvolume.ServeIfChild()
	log.SetFlags(log.Ltime)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()

	if err != nil && !errors.Is(err, flag.ErrHelp) {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 || strings.HasPrefix(args[0], "-") {
		return cases[0].run(ctx, args)
	}

	if args[0] == cost.FloorServerCase {
		return cost.RunFloorServer(ctx, args[1:])
	}

	usage := "Usage: bench [CASE] [FLAGS]. bench CASE -h lists the flags. The cases are:"
	for _, c := range cases {
		if c.name == args[0] {
			return c.run(ctx, args[1:])
		}
		usage += fmt.Sprintf("\n  %-8s %s", c.name, c.summary)
	}

	if args[0] != "help" {
		return fmt.Errorf("unknown case %q\n%s", args[0], usage)
	}
	fmt.Println(usage)
	return nil
}
