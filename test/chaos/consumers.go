package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	consumersTopic    = "shared"
	consumersCount    = 6
	consumersRate     = 2000            // records a second, over all partitions
	consumersDown     = 2 * time.Second // a node stays away
	consumersMemberIn = 3               // every so many rounds a member is killed too
)

// consumers has a group read what is written meanwhile, while the node that coordinates it, and leads a third of the partitions, is
// killed again and again, and members too.
func consumers(ctx context.Context, st *stage) (figures string, err error) {
	return withReaders(ctx, st, func(c *cluster, g *readerGroup) (string, error) { return g.survive(ctx, c, st) })
}

// withReaders starts a cluster, and a group of the classic protocol that reads a topic, and ends them when what is to happen to them
// has happened.
func withReaders(ctx context.Context, st *stage, happens func(*cluster, *readerGroup) (string, error)) (figures string, err error) {
	c, addrs, err := st.newKafkaCluster()
	if err != nil {
		return "", err
	}
	defer c.close(&err)
	if err := c.start(ctx); err != nil {
		return "", err
	}
	if _, err := c.ctl(ctx, "topic", "create", consumersTopic, "--partitions", fmt.Sprint(st.partitions*2), "--replicas", "3"); err != nil {
		return "", err
	}
	g := &readerGroup{addrs: strings.Join(addrs, ","), readings: newReadings(st.partitions * 2), members: map[int]*exec.Cmd{}, protocol: classicProtocol}
	defer g.end()
	for range consumersCount {
		if err := g.add(); err != nil {
			return "", err
		}
	}
	return happens(c, g)
}

// readerGroup are the members that live.
type readerGroup struct {
	addrs    string
	readings *readings
	members  map[int]*exec.Cmd
	born     int
	protocol string // of those who are born
	reading  sync.WaitGroup
}

func (g *readerGroup) add() error {
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), readerEnv+"="+g.addrs+" "+consumersTopic+" "+g.protocol), os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("starting a member: %w", err)
	}
	g.born++
	id := g.born
	g.members[id] = cmd
	g.reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			g.readings.note(id, lines.Text())
		}
	})
	return nil
}

// kill ends the oldest member, which says nothing to the others.
func (g *readerGroup) kill() error {
	id, cmd := g.oldest()
	progress("member %d is killed", id)
	if err := cmd.Process.Kill(); err != nil {
		return err
	}
	_ = cmd.Wait() // it was killed
	return nil
}

// dismiss has the oldest member leave the group.
func (g *readerGroup) dismiss() error {
	id, cmd := g.oldest()
	progress("member %d leaves", id)
	return errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())
}

// oldest is taken from the members.
func (g *readerGroup) oldest() (id int, cmd *exec.Cmd) {
	id = g.born
	for other := range g.members { // the smallest: the order does not matter
		id = min(id, other)
	}
	cmd = g.members[id]
	delete(g.members, id)
	return id, cmd
}

func (g *readerGroup) end() {
	for len(g.members) > 0 {
		if err := g.kill(); err != nil {
			progress("%v", err)
			return
		}
	}
	g.reading.Wait()
}

// survive kills, while there is something to read.
func (g *readerGroup) survive(ctx context.Context, c *cluster, st *stage) (string, error) {
	total, err := g.readOn(ctx, st, func(cl *kgo.Client) error {
		for round := 1; round <= st.rounds; round++ {
			if err := g.round(ctx, c, cl, round); err != nil {
				return err
			}
		}
		return nil
	})
	r := g.readings
	return fmt.Sprintf("%d members of a group read %d partitions while the node that coordinates it was killed %d times, and %d members: of %d records 0 lost, 0 out of order, 0 read again that were committed, %d read again that were not; longest stop of all %v, of one partition %v",
		consumersCount, len(r.partitions), st.rounds, g.born-consumersCount, total, r.records-total, r.longest.Round(time.Millisecond), r.standstill.Round(time.Millisecond)), err
}

// readOn writes while something happens, and wants everything to have been read in the end.
func (g *readerGroup) readOn(ctx context.Context, st *stage, happens func(*kgo.Client) error) (total int64, err error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(g.addrs, ",")...), kgo.DefaultProduceTopic(consumersTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	w := &writing{cl: cl, written: make([]int64, st.partitions*2)}
	writing, stop := context.WithCancel(ctx)
	defer stop()
	var done sync.WaitGroup
	done.Go(func() { w.run(writing) })
	if err := happens(cl); err != nil {
		return 0, err
	}
	stop()
	done.Wait()
	if err := errors.Join(cl.Flush(ctx), w.err()); err != nil {
		return 0, err
	}
	err = until(ctx, "everything is read", func() (bool, error) {
		read, err := g.readings.state()
		for p, n := range read {
			if n < w.written[p] {
				return false, err
			}
		}
		return true, err
	})
	_, wrong := g.readings.state()
	return w.acked.Load(), errors.Join(err, wrong)
}

// round kills the node that coordinates the group, and now and then a member.
func (g *readerGroup) round(ctx context.Context, c *cluster, cl *kgo.Client, round int) error {
	if err := pause(ctx, consumersDown); err != nil {
		return err
	}
	id, err := coordinatorNode(ctx, cl)
	if err != nil {
		return err
	}
	progress("round %d: node %d, which coordinates the group, is killed", round, id)
	if _, err := c.Kill(id); err != nil {
		return err
	}
	if round%consumersMemberIn == 0 {
		if err := errors.Join(g.kill(), g.add()); err != nil {
			return err
		}
	}
	if err := pause(ctx, consumersDown); err != nil {
		return err
	}
	if err := c.Start(id); err != nil {
		return err
	}
	if err := c.healthy(ctx); err != nil {
		return err
	}
	back := time.Now()
	return until(ctx, "all partitions are read again", func() (bool, error) { return g.readings.allSince(back) })
}

func coordinatorNode(ctx context.Context, cl *kgo.Client) (id int, err error) {
	err = until(ctx, "the group has a coordinator", func() (bool, error) {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKey, req.CoordinatorKeys = readersGroup, []string{readersGroup}
		resp, err := cl.Request(ctx, req)
		if err != nil {
			return false, err
		}
		found := resp.(*kmsg.FindCoordinatorResponse)
		if len(found.Coordinators) > 0 {
			found.NodeID = found.Coordinators[0].NodeID
		}
		id = int(found.NodeID)
		return id > 0, nil
	})
	return id, err
}

// writing writes records whose value is their offset: nobody else writes, and none is doubled.
type writing struct {
	cl      *kgo.Client
	written []int64 // by partition
	acked   atomic.Int64
	mu      sync.Mutex
	failed  error
}

func (w *writing) run(ctx context.Context) {
	tick := time.NewTicker(time.Second / 100)
	defer tick.Stop()
	for p := 0; ; {
		for range consumersRate / 100 {
			p = (p + 1) % len(w.written)
			w.cl.Produce(context.Background(), &kgo.Record{Partition: int32(p), Value: fmt.Append(nil, w.written[p])}, w.told)
			w.written[p]++
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (w *writing) told(r *kgo.Record, err error) {
	if err == nil && string(r.Value) != fmt.Sprint(r.Offset) {
		err = fmt.Errorf("record %s of partition %d is at offset %d", r.Value, r.Partition, r.Offset)
	}
	if err != nil {
		w.mu.Lock()
		w.failed = errors.Join(w.failed, err)
		w.mu.Unlock()
		return
	}
	w.acked.Add(1)
}

func (w *writing) err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failed
}
