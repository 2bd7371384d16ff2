package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
	"github.com/multiraftd/multiraftd/test/tools/peers/driver"
)

const (
	replicas           = 3
	probeTimeout       = 200 * time.Millisecond // for one readiness probe
	streamSetupTimeout = 10 * time.Second       // for one attempt to set up a stream
	subjectPrefix      = "p."
)

func main() { driver.Main(openCluster) }

type cluster struct {
	options  driver.Options
	subjects []string // by partition
	conns    []*nats.Conn
}

// openCluster creates the streams and waits until each accepts records through every server.
func openCluster(ctx context.Context, o driver.Options) (driver.System, error) {
	c := &cluster{options: o}
	for p := range o.Partitions {
		c.subjects = append(c.subjects, subjectPrefix+strconv.Itoa(p))
	}

	var serverClients []jetstream.JetStream // one JetStream client per server
	for server := range o.Addrs {
		conn, err := c.connect(ctx, server)
		if err != nil {
			return nil, err
		}

		js, err := jetstream.New(conn)
		if err != nil {
			return nil, err
		}

		// Wait until JetStream is ready on this server. Each probe needs a short timeout, because a
		// request sent before the servers have formed a cluster never gets a response.
		if err := driver.RetryUntilSuccess(ctx, func() error {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			_, err := js.AccountInfo(ctx)
			return err
		}); err != nil {
			return nil, fmt.Errorf("JetStream of %s: %w", o.Addrs[server], err)
		}

		serverClients = append(serverClients, js)
	}

	return c, c.createStreams(ctx, serverClients)
}

// createStreams creates all streams.
func (c *cluster) createStreams(ctx context.Context, serverClients []jetstream.JetStream) error {
	errs := make([]error, len(c.subjects))
	var creating sync.WaitGroup
	for p, subject := range c.subjects {
		config := jetstream.StreamConfig{
			Name:     fmt.Sprintf("stream%d", p),
			Subjects: []string{subject},
			Replicas: replicas,
			Storage:  jetstream.FileStorage,
		}

		creating.Go(func() {
			err := driver.RetryUntilSuccess(ctx, func() error {
				return ensureStreamReady(ctx, serverClients[0], config)
			})
			for _, js := range serverClients { // servers learn of the stream at different times
				err = cmp.Or(err, driver.RetryUntilSuccess(ctx, func() error { return publishProbe(ctx, js, subject) }))
			}

			if err != nil {
				errs[p] = fmt.Errorf("stream %d: %w", p, err)
			}
		})
	}

	creating.Wait()
	return errors.Join(errs...)
}

func publishProbe(ctx context.Context, js jetstream.JetStream, subject string) error {
	ctx, cancel := context.WithTimeout(ctx, streamSetupTimeout)
	defer cancel()
	_, err := js.Publish(ctx, subject, []byte("ready"))
	return err
}

// ensureStreamReady creates a stream if needed, and checks that it has a leader and all its
// replicas.
func ensureStreamReady(ctx context.Context, js jetstream.JetStream, config jetstream.StreamConfig) error {
	ctx, cancel := context.WithTimeout(ctx, streamSetupTimeout)
	defer cancel()

	s, err := js.CreateOrUpdateStream(ctx, config)
	if err != nil {
		return err
	}

	info, err := s.Info(ctx)
	if err != nil {
		return err
	}
	if c := info.Cluster; c == nil || c.Leader == "" || len(c.Replicas) != replicas-1 {
		return fmt.Errorf("its replicas are %+v", c)
	}
	return nil
}

// connect spreads the clients over the servers: client n tries server n first.
func (c *cluster) connect(ctx context.Context, client int) (conn *nats.Conn, err error) {
	n := client % len(c.options.Addrs)
	urls := strings.Join(slices.Concat(c.options.Addrs[n:], c.options.Addrs[:n]), ",")
	err = driver.RetryUntilSuccess(ctx, func() (err error) {
		conn, err = nats.Connect(urls, nats.DontRandomize(), nats.Timeout(c.options.Timeout))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", urls, err)
	}

	c.conns = append(c.conns, conn)
	return conn, nil
}

// Producer implements driver.System.
func (c *cluster) Producer(ctx context.Context, client int, generator *load.Generator) (load.Producer, error) {
	conn, err := c.connect(ctx, client)
	if err != nil {
		return nil, err
	}

	p := &producer{generator: generator, subjects: c.subjects, closeTimeout: c.options.Timeout}
	// Set the library's limit on pending messages so high that only the workload's own limit on
	// records in flight applies.
	p.js, err = jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(2*c.options.InFlightPerClient()),
		jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) {
			p.onPublishResult(m, nil)
		}),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) {
			p.onPublishResult(m, err)
		}))
	return p, err
}

// Close implements driver.System.
func (c *cluster) Close() error {
	for _, conn := range c.conns {
		conn.Close()
	}
	return nil
}

// producer is one NATS client of the workload.
type producer struct {
	js           jetstream.JetStream
	generator    *load.Generator
	subjects     []string
	inFlight     driver.InFlightRecords
	closeTimeout time.Duration
}

// Append implements load.Producer.
func (p *producer) Append(_ context.Context, partition int, _ uint64, value []byte) error {
	p.inFlight.Add()
	_, err := p.js.PublishMsgAsync(&nats.Msg{Subject: p.subjects[partition], Data: bytes.Clone(value)})
	if err != nil {
		p.inFlight.Done()
	}
	return err
}

// onPublishResult is the callback that receives a message's result, with the message as it was
// published.
func (p *producer) onPublishResult(m *nats.Msg, err error) {
	defer p.inFlight.Done()
	partition, bad := strconv.Atoi(strings.TrimPrefix(m.Subject, subjectPrefix))
	if bad != nil {
		panic(bad) // cannot happen: this program created the subject
	}
	p.generator.CompleteRecord(partition, load.SequenceFromValue(m.Data), err)
}

// Close implements load.Producer.
func (p *producer) Close(context.Context) error { return p.inFlight.Wait(p.closeTimeout) }
