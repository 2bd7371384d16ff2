package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func openClientAs(t *testing.T, cluster *clienttest.Cluster, user, password string) *Client {
	t.Helper()
	c, err := Open(onTestNetwork(t, Config{Addrs: cluster.Addrs(), User: user, Password: password}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestCredentialsSentWithEveryCall(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, anonymous := startCluster(t, 3)
		cluster.CreateTopic("t", 1)
		cluster.SetLogin("ada", "a:b ü")
		c := openClientAs(t, cluster, "ada", "a:b ü")
		appendNumberedRecords(t, newTestProducer(t, c, "t", ProducerConfig{}), 0, 10)
		wantReadRange(t, newTestReader(t, c, ReadConfig{}), 0, 10)

		for name, other := range map[string]*Client{
			"no credentials": anonymous,
			"wrong password": openClientAs(t, cluster, "ada", "b"),
		} {
			began := time.Now()
			_, err := other.ListTopics(testContext(t))
			if !errors.Is(err, LoginFailed) || time.Since(began) > rpcAttemptTimeout {
				t.Errorf("%s: ListTopics() = %v after %v, want LoginFailed within %v",
					name, err, time.Since(began), rpcAttemptTimeout)
			}
		}
	})
}

func TestAuthFailureEndsProducerAndReader(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		for _, unary := range []bool{false, true} {
			cluster, _ := startCluster(t, 3)
			cluster.CreateTopic("t", 1)
			cluster.SetLogin("ada", "one")
			c := openClientAs(t, cluster, "ada", "one")
			p := newTestProducer(t, c, "t", ProducerConfig{Unary: unary})
			r := newTestReader(t, c, ReadConfig{Follow: true})
			appendNumberedRecords(t, p, 0, 10)
			wantReadRange(t, r, 0, 10)
			cluster.SetLogin("ada", "two")

			// Restart the nodes to close the open streams. A stream is authenticated only when it
			// opens, so it would keep working with the old password.
			for id := range uint64(3) {
				cluster.StopNode(id + 1)
				if err := cluster.StartNode(id + 1); err != nil {
					t.Fatal(err)
				}
			}

			if _, err := r.Next(testContext(t)); !errors.Is(err, LoginFailed) {
				t.Errorf("Next() after a password change = %v, want LoginFailed", err)
			}

			for range 2 {
				if _, err := appendOneRecord(t, p); !errors.Is(err, LoginFailed) {
					t.Errorf("append (unary %v) after a password change = %v, want LoginFailed", unary, err)
				}
			}
		}
	})
}

func TestAuthDenialFailsEveryRecord(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 3)
		cluster.CreateTopic("t", 1)
		p := newTestProducer(t, c, "t", ProducerConfig{BatchBytes: 100})
		r := newTestReader(t, c, ReadConfig{})
		appendNumberedRecords(t, p, 0, 10)
		cluster.SetFault(func(clienttest.Call) clienttest.Fault { return clienttest.Denied })
		var tickets []Ticket

		for range 100 { // enough for many batches
			ticket, err := p.Append(testContext(t), 0, Record{Value: []byte("an order")})
			if err != nil {
				t.Fatal(err)
			}
			tickets = append(tickets, ticket)
		}

		for i, ticket := range tickets {
			_, err := ticket.Wait(testContext(t))
			if !errors.Is(err, NotAllowed) || !strings.Contains(err.Error(), "may not write") {
				t.Fatalf("Wait() for denied record %d = %v, want NotAllowed containing \"may not write\"", i, err)
			}
		}

		if _, err := r.Next(testContext(t)); !errors.Is(err, NotAllowed) {
			t.Errorf("Next() without permission = %v, want NotAllowed", err)
		}

		cluster.SetFault(nil)
		// Discard the append error, which the next Flush would otherwise return again.
		_ = p.Flush(testContext(t))
		if offset, err := appendOneRecord(t, p); offset != 10 || err != nil {
			t.Errorf("append after permission was restored = offset %d, %v, want offset 10", offset, err)
		}
	})
}

// The client retries a denied request a few times, because a node may learn of a new ACL slightly
// later than other nodes.
func TestAuthDenialIsRetriedBriefly(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 3)
		cluster.CreateTopic("t", 1)
		late := func() func(clienttest.Call) clienttest.Fault {
			refusals := 0
			return func(clienttest.Call) clienttest.Fault {
				refusals++
				if refusals <= accessDeniedTriesMax {
					return clienttest.Denied
				}
				return clienttest.None
			}
		}

		p := newTestProducer(t, c, "t", ProducerConfig{})
		cluster.SetFault(late())
		appendNumberedRecords(t, p, 0, 10)
		cluster.SetFault(late())
		wantReadRange(t, newTestReader(t, c, ReadConfig{}), 0, 10)
	})
}

func TestAuthRequiresTLSForRemoteNodes(t *testing.T) {
	plain := credentials.NewContextWithRequestInfo(context.Background(), credentials.RequestInfo{
		AuthInfo: plaintextAuthInfo(t),
	})
	secure := credentials.NewContextWithRequestInfo(context.Background(), credentials.RequestInfo{
		AuthInfo: credentials.TLSInfo{
			CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}},
	})

	for _, tt := range []struct {
		addr   string
		ctx    context.Context
		passes bool
	}{
		{"127.0.0.1:7071", plain, true},
		{"localhost:7071", plain, true},
		{"[::1]:7071", plain, true},
		{"10.0.0.1:7071", plain, false},
		{"machine-1.example:7071", plain, false},
		{"machine-1.example:7071", secure, true},
	} {
		l := &login{header: func(context.Context) (string, error) { return "x", nil },
			isLoopbackAddr: isLoopback(tt.addr)}
		header, err := l.GetRequestMetadata(tt.ctx)
		if (err == nil) != tt.passes || (len(header) > 0) != tt.passes {
			t.Errorf("GetRequestMetadata() for %s = %v, %v, want credentials sent = %v",
				tt.addr, header, err, tt.passes)
		}
		if err != nil && !errors.Is(errorFromStatus("list topics", err), LoginFailed) {
			t.Errorf("GetRequestMetadata() for %s = %v, want LoginFailed", tt.addr, err)
		}
	}
}

// plaintextAuthInfo returns gRPC's AuthInfo for a connection without TLS.
func plaintextAuthInfo(t *testing.T) credentials.AuthInfo {
	_, info, err := insecure.NewCredentials().ClientHandshake(t.Context(), "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return info
}

func TestValidateUserAndPassword(t *testing.T) {
	for _, cfg := range []Config{{User: "ada"}, {Password: "x"}, {User: "a:b", Password: "x"}} {
		cfg.Addrs = []string{"127.0.0.1:7071"}
		if err := cfg.Validate(); err == nil {
			t.Errorf("Validate(user %q, password %q) succeeded, want an error", cfg.User, cfg.Password)
		}
	}
}
