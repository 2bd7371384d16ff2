package main

import (
	"bytes"
	"context"
	"net"
	"strings"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

const (
	appendRPCPath     = "/multiraft.v1.LogService/Append"
	appendOnceRPCPath = "/multiraft.v1.LogService/AppendOnce"
	readRPCPath       = "/multiraft.v1.LogService/Read"
)

// dialHTTP2 opens an HTTP/2 connection to the node's client address. It succeeds even if the node
// is at its connection limit. The node then closes the connection, and later writes fail.
func (t *floodTarget) dialHTTP2(ctx context.Context, settings ...http2.Setting) (*guardtest.Client, error) {
	return guardtest.Dial(ctx, t.sourceAddr, t.clientAddr, settings...)
}

// waitClosed waits until the node closes the connection or ctx is done.
func waitClosed(ctx context.Context, c *guardtest.Client) {
	// Await can only fail with ctx.Err.
	_ = c.Await(ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.Closed })
}

// repeatUntilConnectionCloses opens a connection and calls f repeatedly until f fails. That failure
// is not returned, because the node is expected to close a flooding connection.
func (t *floodTarget) repeatUntilConnectionCloses(
	ctx context.Context, f func(c *guardtest.Client) error, settings ...http2.Setting,
) error {
	c, err := t.dialHTTP2(ctx, settings...)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // The node may have closed the connection.

	for ctx.Err() == nil {
		if f(c) != nil {
			return nil
		}
		t.operationCount.Add(1)
	}

	return nil
}

func floodSilentConnections(ctx context.Context, t *floodTarget) error {
	c, err := guardtest.DialTCP(ctx, t.sourceAddr, t.clientAddr)
	if err != nil {
		return err
	}

	t.operationCount.Add(1)
	stop := context.AfterFunc(ctx, func() { _ = c.Close() }) // Unblock Read.
	defer stop()

	// Ignore a write error: the Read below then fails too.
	_, _ = c.Write([]byte(http2.ClientPreface)[:10])
	for err == nil {
		_, err = c.Read(make([]byte, 100))
	}

	_ = c.Close() // The connection may be closed already.
	return nil
}

// floodConnections keeps opening connections, and holds the latest 1,000 open.
func floodConnections(ctx context.Context, t *floodTarget) error {
	var kept []net.Conn
	defer func() {
		for _, c := range kept {
			_ = c.Close() // The node may have closed the connection.
		}
	}()

	for ctx.Err() == nil {
		for _, addr := range []string{t.clientAddr, t.peerAddr} {
			c, err := guardtest.DialTCP(ctx, t.sourceAddr, addr)
			if err != nil {
				return err
			}

			t.operationCount.Add(1)
			kept = append(kept, c)
			if len(kept) > 1000 {
				_ = kept[0].Close() // The node may have closed the connection.
				kept = kept[1:]
			}
		}
	}

	return nil
}

func floodStreams(ctx context.Context, t *floodTarget) error {
	n := 0
	return t.repeatUntilConnectionCloses(ctx, func(c *guardtest.Client) error {
		n++
		if n > 10_000 {
			waitClosed(ctx, c)
		}
		_, err := c.OpenStream(appendRPCPath)
		return err
	})
}

func floodStreamResets(ctx context.Context, t *floodTarget) error {
	return t.repeatUntilConnectionCloses(ctx, func(c *guardtest.Client) error {
		id, err := c.OpenStream(appendRPCPath)
		if err != nil {
			return err
		}
		return c.Reset(id)
	})
}

func floodUnfinishedMessages(ctx context.Context, t *floodTarget) error {
	const size = 15 << 20
	content := make([]byte, size-1)
	n := 0
	return t.repeatUntilConnectionCloses(ctx, func(c *guardtest.Client) error {
		n++
		if n > 4 {
			waitClosed(ctx, c)
		}

		id, err := c.OpenStream(appendOnceRPCPath)
		if err == nil {
			err = c.Send(id, guardtest.GRPCLengthPrefix(false, size), false)
		}

		if err == nil {
			// Wait until the server has read the message size and has enlarged the stream's
			// flow-control window for the body.
			err = c.Await(ctx, func(seen *guardtest.ReceivedFrames) bool {
				return seen.Closed || seen.WindowIncrementByStream[id] >= size-8<<20
			})
		}

		if err == nil {
			err = c.Send(id, content, false)
		}
		return err
	})
}

func floodHeaders(ctx context.Context, t *floodTarget) error {
	// These headers fill about 60 HTTP/2 CONTINUATION frames.
	long := make([]hpack.HeaderField, 10_000)
	for i := range long {
		// Mark the header as sensitive, so that HPACK does not shorten the repetitions to an index.
		long[i] = hpack.HeaderField{Name: "x-many", Value: strings.Repeat("x", 100), Sensitive: true}
	}

	return t.repeatUntilConnectionCloses(ctx, func(c *guardtest.Client) error {
		_, err := c.OpenStream(appendRPCPath, long...)
		waitClosed(ctx, c)
		return err
	})
}

func floodPings(ctx context.Context, t *floodTarget) error {
	return t.repeatUntilConnectionCloses(ctx, func(c *guardtest.Client) error { return c.Ping() })
}

// floodSlowReaders requests a whole topic on each of 100 gRPC streams, and grants no HTTP/2
// flow-control window for the responses.
func floodSlowReaders(ctx context.Context, t *floodTarget) error {
	req, err := guardtest.EncodeMessage(&multiraftv1.ReadRequest{
		TopicId:  t.topicID,
		From:     &multiraftv1.ReadRequest_Offset{},
		Follow:   true,
		MaxBytes: 8 << 20,
	})
	if err != nil {
		return err
	}

	return t.openCallsWithoutReading(ctx, 100, readRPCPath, func(c *guardtest.Client, id uint32) error {
		return c.Send(id, req, true)
	})
}

// floodAppendsIgnoringResponses sends appends that fail immediately, and never reads the responses.
func floodAppendsIgnoringResponses(ctx context.Context, t *floodTarget) error {
	req := &multiraftv1.AppendRequest{}
	for i := range uint64(1000) {
		req.Items = append(req.Items, &multiraftv1.AppendItem{RequestId: i, TopicId: 1 << 40})
	}

	b, err := guardtest.EncodeMessage(req)
	if err != nil {
		return err
	}

	b = bytes.Repeat(b, 8) // enough to fill a flow-control window
	return t.openCallsWithoutReading(ctx, 40, appendRPCPath, func(c *guardtest.Client, id uint32) error {
		return c.Send(id, b, false)
	})
}

// openCallsWithoutReading opens calls on one connection, never reads their responses, and keeps the
// connection open.
func (t *floodTarget) openCallsWithoutReading(
	ctx context.Context, calls int, path string, send func(*guardtest.Client, uint32) error,
) error {
	n := 0
	return t.repeatUntilConnectionCloses(ctx, func(c *guardtest.Client) error {
		n++
		if n > calls {
			waitClosed(ctx, c)
		}

		id, err := c.OpenStream(path)
		if err == nil {
			err = send(c, id)
		}
		return err
	}, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1})
}
