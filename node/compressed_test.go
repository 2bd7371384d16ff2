package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// This is the gRPC smoke test of "make test", so it does not call testkit.Integration.
func TestGzipClientAppendsAndReads(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		// A node blocks a client after repeated abusive requests. The test sends enough gzip requests
		// to get blocked if the node wrongly counted them as abusive.
		const records = 200
		n := startNode(t)
		options := []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.UseCompressor(gzip.Name))}
		c, err := dialClient(t, client.Config{Addrs: []string{n.ClientAddr()}, DialOptions: options})
		must(t, err)
		defer func() { must(t, c.Close()) }()

		_, _, err = c.CreateTopic(t.Context(), "t", 1, 1)
		must(t, err)
		for i := range records {
			_, err := c.AppendOnce(t.Context(), "t", 0, client.Record{Value: fmt.Appendf(nil, "record %d", i)})
			must(t, err)
		}

		r, err := c.NewReader(t.Context(), "t", client.ReadConfig{})
		must(t, err)
		defer r.Close()

		for i := 0; ; i++ {
			rec, err := r.Next(t.Context())
			if errors.Is(err, io.EOF) {
				if i != records {
					t.Errorf("read %d records, want %d", i, records)
				}
				return
			}

			must(t, err)
			if string(rec.Value) != fmt.Sprintf("record %d", i) {
				t.Fatalf(`value at offset %d = %q, want "record %[1]d"`, i, rec.Value)
			}
		}
	})
}

func TestRegisteredGzipCompressorRoundTrip(t *testing.T) {
	c := encoding.GetCompressor(gzip.Name)
	var squeezed bytes.Buffer
	w, err := c.Compress(&squeezed)
	must(t, err)
	_, err = w.Write(make([]byte, 1000))
	must(t, errors.Join(err, w.Close()))

	r, err := c.Decompress(&squeezed)
	must(t, err)
	if b, err := io.ReadAll(r); err != nil || len(b) != 1000 {
		t.Errorf("gzip round trip = %d bytes, %v, want 1000 bytes", len(b), err)
	}
}
