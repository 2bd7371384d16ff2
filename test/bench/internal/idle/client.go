package idle

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const heartbeatInterval = 3 * time.Second // Kafka's default

// kafkaConn is a minimal Kafka client connection.
type kafkaConn struct {
	net.Conn
	formatter     *kmsg.RequestFormatter
	correlationID int32
}

// dial connects from a loopback address and sends ApiVersions and Metadata, as a new client does.
func dial(ctx context.Context, from, to string) (*kafkaConn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	c, err := d.DialContext(ctx, "tcp", to)
	if err != nil {
		return nil, err
	}

	k := &kafkaConn{Conn: c, formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID("idle"))}
	for _, req := range []kmsg.Request{
		&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "idle", ClientSoftwareVersion: "1"},
		&kmsg.MetadataRequest{Version: 9},
	} {
		if _, err := k.roundTrip(req); err != nil {
			return nil, err
		}
	}

	return k, nil
}

// roundTrip sends a request and returns the response.
func (c *kafkaConn) roundTrip(req kmsg.Request) (kmsg.Response, error) {
	c.correlationID++
	if _, err := c.Write(c.formatter.AppendRequest(nil, req, c.correlationID)); err != nil {
		return nil, err
	}

	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, err
	}

	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c, b); err != nil {
		return nil, err
	}

	b = b[4:] // Skip the correlation ID.
	if req.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		b = b[1:] // Skip the empty tagged fields.
	}

	resp := req.ResponseKind()
	return resp, resp.ReadFrom(b)
}

// groupMember is a client connection that has joined a consumer group as its only member.
type groupMember struct {
	*kafkaConn
	group, id  string
	generation int32
}

func (c *kafkaConn) joinGroup(group string) (*groupMember, error) {
	req := &kmsg.JoinGroupRequest{
		Version:                3,
		Group:                  group,
		SessionTimeoutMillis:   45_000,
		RebalanceTimeoutMillis: 60_000,
		ProtocolType:           "consumer",
		Protocols:              []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: make([]byte, 20)}},
	}

	resp, err := c.roundTrip(req)
	if err != nil {
		return nil, err
	}

	joined := resp.(*kmsg.JoinGroupResponse)
	if err := kerr.ErrorForCode(joined.ErrorCode); err != nil {
		return nil, fmt.Errorf("joining %s: %w", group, err)
	}

	m := &groupMember{c, group, joined.MemberID, joined.Generation}
	resp, err = c.roundTrip(&kmsg.SyncGroupRequest{Version: 2, Group: group, Generation: m.generation, MemberID: m.id,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.id, MemberAssignment: make([]byte, 20)}}})
	if err == nil {
		err = kerr.ErrorForCode(resp.(*kmsg.SyncGroupResponse).ErrorCode)
	}
	return m, err
}

// sendHeartbeats sends heartbeats until ctx is done.
func (m *groupMember) sendHeartbeats(ctx context.Context) error {
	next := time.NewTicker(heartbeatInterval)
	defer next.Stop()

	for {
		select {
		case <-next.C:
		case <-ctx.Done():
			return nil
		}

		resp, err := m.roundTrip(&kmsg.HeartbeatRequest{
			Version:    2,
			Group:      m.group,
			Generation: m.generation,
			MemberID:   m.id,
		})
		if err == nil {
			err = kerr.ErrorForCode(resp.(*kmsg.HeartbeatResponse).ErrorCode)
		}
		if err != nil {
			return fmt.Errorf("a heartbeat of %s: %w", m.group, err)
		}
	}
}
