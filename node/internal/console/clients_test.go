package console_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestClientsPageEscapesClientID(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const markup, escaped = "<b>x</b>", "&lt;b&gt;x&lt;/b&gt;"
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("orders")

		ctx := metadata.AppendToOutgoingContext(r.ctx, "multiraft-client-id", markup)
		_, err := r.client.AppendOnce(ctx, "orders", 0, client.Record{Value: []byte("v")})
		must(t, err)
		_, err = r.client.ListClients(ctx, &multiraftv1.ListClientsRequest{})
		must(t, err)

		_, page := r.requestPage("/clients?sort=bytes", nil)
		if !strings.Contains(page, escaped) || strings.Contains(page, markup) || !strings.Contains(page, "grpc-go/") {
			t.Errorf("GET /clients = %s, want the escaped client ID and its library", page)
		}
		r.assertPageContains(400, "Cannot rank clients by", "/clients?sort=color", nil)
	})
}

func TestPagesShowTrafficAndClientsOfTopic(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		r.createTopic("orders")

		ctx := metadata.AppendToOutgoingContext(r.ctx, "multiraft-client-id", "<b>x</b>")
		_, err := r.client.AppendOnce(ctx, "orders", 0, client.Record{Value: make([]byte, 100_000)})
		must(t, err)

		for _, c := range []struct{ path, want string }{
			{"/topic?name=orders&tab=activity", `&lt;b&gt;x&lt;/b&gt;</span></td><td data-label="User"><span`},
			{"/traffic", `orders</a></td><td class="n" data-label="Partition">0</td>`},
			{"/topics?sort=used", " ago</span>"},
		} {
			if _, page := r.requestPage(c.path, nil); !strings.Contains(page, c.want) {
				t.Errorf("GET %s = %s, want %s", c.path, page, c.want)
			}
		}
	})
}
