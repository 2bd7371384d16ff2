package transport

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/multiraftd/multiraftd/internal/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// handshakeFrom returns the handshake that id sends to node 1, modified by edit if it is not nil.
func handshakeFrom(id Identity, edit func(*raftv1.Handshake)) *raftv1.Handshake {
	h := id.handshake(1)
	if edit != nil {
		edit(h)
	}
	return h
}

// refusedHandshakes lists handshakes that node 1 must reject. A start number counts a node's
// process starts, a boot ID is the random ID of one start, and a store ID identifies a data
// directory. The cases assume two known peers:
//
//   - Node 2 has connected with start number 5, boot ID "b" and store ID "store-2".
//   - Node 3 is in the cluster metadata with start number 8 and store ID "store-3".
var refusedHandshakes = []struct {
	name string
	h    *raftv1.Handshake
	want error
}{
	{"no handshake", nil, ErrMalformedPeerMessage},
	{"no header", &raftv1.Handshake{StoreId: "s", ToNode: 1}, ErrMalformedPeerMessage},
	{"another cluster",
		handshakeFrom(testIdentity(2, 5, "b"), func(h *raftv1.Handshake) { h.Header.ClusterId = "cluster-b" }),
		ErrWrongCluster},
	{"a later recovery", handshakeFrom(testIdentity(2, 5, "b"), func(h *raftv1.Handshake) { h.Header.Recovery = 1 }),
		ErrLocalNodeMissedRecovery},
	{"no node", handshakeFrom(testIdentity(0, 5, "b"), nil), ErrMalformedPeerMessage},
	{"this very node", handshakeFrom(testIdentity(1, 5, "b"), nil), ErrWrongNode},
	{"meant for another node",
		handshakeFrom(testIdentity(2, 5, "b"), func(h *raftv1.Handshake) { h.ToNode = 4 }), ErrWrongNode},
	{"no start number", handshakeFrom(testIdentity(2, 0, "b"), nil), ErrMalformedPeerMessage},
	{"short boot id",
		handshakeFrom(testIdentity(2, 5, "b"), func(h *raftv1.Handshake) { h.Header.BootId = []byte("b") }),
		ErrMalformedPeerMessage},
	{"no store",
		handshakeFrom(testIdentity(2, 5, "b"), func(h *raftv1.Handshake) { h.StoreId = "" }), ErrMalformedPeerMessage},
	{
		"a store id of many bytes",
		handshakeFrom(testIdentity(2, 6, "c"), func(h *raftv1.Handshake) {
			h.StoreId = strings.Repeat("s", handshakeBytesMax)
		}),
		ErrMalformedPeerMessage,
	},
	{"many bytes of unknown fields", handshakeFrom(testIdentity(2, 6, "c"), func(h *raftv1.Handshake) {
		h.Header.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 99, protowire.BytesType),
			make([]byte, handshakeBytesMax)))
	}), ErrMalformedPeerMessage},
	{"another store than seen",
		handshakeFrom(testIdentity(2, 6, "c"), func(h *raftv1.Handshake) { h.StoreId = "wiped" }), ErrWrongDataDir},
	{"lower start than seen", handshakeFrom(testIdentity(2, 4, "a"), nil), ErrOutdatedDataDir},
	{"equal start with another boot id", handshakeFrom(testIdentity(2, 5, "c"), nil), ErrCopiedDataDir},
	{"a later start that does not come from the one seen",
		withEarlierBootIDs(handshakeFrom(testIdentity(2, 6, "c"), nil), "x"), ErrCopiedDataDir},
	{"two starts later", withEarlierBootIDs(handshakeFrom(testIdentity(2, 7, "d"), nil), "c", "x"), ErrCopiedDataDir},
	{"an earlier boot id that is short",
		handshakeFrom(testIdentity(2, 6, "c"), func(h *raftv1.Handshake) { h.EarlierBootIds = [][]byte{[]byte("b")} }),
		ErrMalformedPeerMessage},
	{"many earlier boot ids", handshakeFrom(testIdentity(2, 99, "c"), func(h *raftv1.Handshake) {
		h.EarlierBootIds = slices.Repeat([][]byte{h.GetHeader().GetBootId()}, lineage.EarlierMax+1)
	}), ErrMalformedPeerMessage},
	{"the start registered with another boot id", handshakeFrom(testIdentity(3, 8, "c"), nil), ErrCopiedDataDir},
	{"a later start that does not come from the one registered",
		withEarlierBootIDs(handshakeFrom(testIdentity(3, 10, "d"), nil), "c", "x"), ErrCopiedDataDir},
	{"another store than registered",
		handshakeFrom(testIdentity(3, 9, "b"), func(h *raftv1.Handshake) { h.StoreId = "wiped" }), ErrWrongDataDir},
	{"lower start than registered", handshakeFrom(testIdentity(3, 7, "b"), nil), ErrOutdatedDataDir},
}

func lookupOnlyNode3(node uint64) (RegisteredNode, bool) {
	return RegisteredNode{BootHistory: testIdentity(3, 8, "b").BootHistory, DataDirID: "store-3"}, node == 3
}

// withEarlierBootIDs adds to h the boot IDs (random IDs) of the node's previous process starts.
// List the most recent start first.
func withEarlierBootIDs(h *raftv1.Handshake, boots ...string) *raftv1.Handshake {
	for _, boot := range boots {
		h.EarlierBootIds = append(h.EarlierBootIds, testIdentity(0, 0, boot).BootHistory.ID)
	}
	return h
}

func onlyNode2HasAddress(node uint64) bool { return node == 2 }

func TestHandshakeValidation(t *testing.T) {
	s := newPeerIdentityTracker(testIdentity(1, 1, "a"), lookupOnlyNode3, onlyNode2HasAddress)
	if err := s.admitHandshake(handshakeFrom(testIdentity(2, 5, "b"), nil)); err != nil {
		t.Fatal(err)
	}

	for _, c := range refusedHandshakes {
		t.Run(c.name, func(t *testing.T) {
			if err := s.admitHandshake(c.h); !errors.Is(err, c.want) {
				t.Errorf("admitHandshake = %v, want %v", err, c.want)
			}
		})
	}

	for _, h := range []*raftv1.Handshake{
		handshakeFrom(testIdentity(2, 5, "b"), nil),
		withEarlierBootIDs(handshakeFrom(testIdentity(2, 6, "c"), nil), "b", "a"),
		handshakeFrom(testIdentity(3, 8, "b"), nil),
		withEarlierBootIDs(handshakeFrom(testIdentity(3, 10, "d"), nil), "c", "b"),
		// A handshake is also accepted if it omits the boot IDs of the node's earlier process
		// starts.
		handshakeFrom(testIdentity(2, 7, "x"), nil),
	} {
		if err := s.admitHandshake(h); err != nil {
			t.Errorf("admitHandshake(%v) = %v, want nil", h, err)
		}
	}

	if err := s.admitHandshake(handshakeFrom(testIdentity(2, 5, "b"), nil)); !errors.Is(err, ErrOutdatedDataDir) {
		t.Errorf("admitHandshake(start number 5 after 7) = %v, want ErrOutdatedDataDir", err)
	}
}

func TestHandshakePrefersRegisteredBootID(t *testing.T) {
	real := withEarlierBootIDs(handshakeFrom(testIdentity(2, 8, "e"), nil), "d", "c", "b")
	known := RegisteredNode{BootHistory: testIdentity(2, 5, "b").BootHistory, DataDirID: "store-2"}
	s := newPeerIdentityTracker(testIdentity(1, 1, "a"), func(uint64) (RegisteredNode, bool) { return known, true },
		onlyNode2HasAddress)

	// An impostor of node 2 connects before the real node. The tracker accepts it, because its
	// handshake correctly lists the random boot IDs ("c", "b") of the real node's earlier process
	// starts.
	if err := s.admitHandshake(withEarlierBootIDs(handshakeFrom(testIdentity(2, 7, "x"), nil), "c", "b")); err != nil {
		t.Fatal(err)
	}
	if err := s.admitHandshake(real); !errors.Is(err, ErrCopiedDataDir) {
		t.Fatalf("admitHandshake(real node, before its boot ID is registered) = %v, want ErrCopiedDataDir", err)
	}
	if err := s.checkUnaryCallHeader(identityHeader(2, 6, "c")); !errors.Is(err, ErrOutdatedDataDir) {
		t.Fatalf("checkUnaryCallHeader(start number 6 after 7) = %v, want ErrOutdatedDataDir", err)
	}

	known = RegisteredNode{BootHistory: testIdentity(2, 8, "e").BootHistory, DataDirID: "store-2"}
	if err := errors.Join(s.checkUnaryCallHeader(identityHeader(2, 8, "e")), s.admitHandshake(real)); err != nil {
		t.Errorf("unary call or handshake with the registered boot ID failed: %v", err)
	}
	if err := s.admitHandshake(handshakeFrom(testIdentity(2, 9, "x"), nil)); !errors.Is(err, ErrCopiedDataDir) {
		t.Errorf("admitHandshake(history without the registered boot ID) = %v, want ErrCopiedDataDir", err)
	}
}

func identityHeader(node, start uint64, boot string) *raftv1.Header {
	id := testIdentity(node, start, boot)
	return id.header()
}

func TestHandshakePrefersRegisteredDataDir(t *testing.T) {
	registered := false
	s := newPeerIdentityTracker(testIdentity(1, 1, "a"), func(uint64) (RegisteredNode, bool) {
		return RegisteredNode{BootHistory: lineage.Start{Number: 1}, DataDirID: "store-2"}, registered
	}, onlyNode2HasAddress)
	impostor := handshakeFrom(testIdentity(2, 99, "x"), func(h *raftv1.Handshake) { h.StoreId = "elsewhere" })
	if err := s.admitHandshake(impostor); err != nil {
		t.Fatal(err)
	}

	real := handshakeFrom(testIdentity(2, 3, "b"), nil)
	if err := s.admitHandshake(real); !errors.Is(err, ErrWrongDataDir) {
		t.Fatalf("admitHandshake(real node, before registration) = %v, want ErrWrongDataDir", err)
	}

	registered = true
	if err := s.admitHandshake(real); err != nil {
		t.Fatal(err)
	}
	if err := s.admitHandshake(impostor); !errors.Is(err, ErrWrongDataDir) {
		t.Fatalf("admitHandshake(impostor, after registration) = %v, want ErrWrongDataDir", err)
	}
}

func TestUnaryCallChecksSenderWithoutRecordingIt(t *testing.T) {
	s := newPeerIdentityTracker(testIdentity(1, 1, "a"), lookupOnlyNode3, onlyNode2HasAddress)
	header := identityHeader
	if err := s.checkUnaryCallHeader(header(2, 50, "x")); err != nil {
		t.Fatal(err)
	}
	if err := s.admitHandshake(handshakeFrom(testIdentity(2, 5, "b"), nil)); err != nil {
		t.Fatalf("admitHandshake after a unary call with a higher start number = %v, want nil", err)
	}

	for _, c := range []struct {
		h    *raftv1.Header
		want error
	}{
		{nil, ErrMalformedPeerMessage},
		{header(2, 5, "b"), nil},
		{header(2, 5, "c"), ErrCopiedDataDir},
		{header(2, 4, "b"), ErrOutdatedDataDir},
		{header(3, 7, "b"), ErrOutdatedDataDir},
		{header(1, 5, "b"), ErrWrongNode},
	} {
		if err := s.checkUnaryCallHeader(c.h); !errors.Is(err, c.want) {
			t.Errorf("checkUnaryCallHeader(%v) = %v, want %v", c.h, err, c.want)
		}
	}
}

func TestHandshakeLimitsTrackedUnknownPeers(t *testing.T) {
	s := newPeerIdentityTracker(testIdentity(1, 1, "a"), lookupOnlyNode3, onlyNode2HasAddress)
	for node := uint64(100); node < 100+trackedNodesMax; node++ {
		if err := s.admitHandshake(handshakeFrom(testIdentity(node, 1, "b"), nil)); err != nil {
			t.Fatal(err)
		}
	}

	if err := s.admitHandshake(handshakeFrom(testIdentity(99, 1, "b"), nil)); !errors.Is(err, ErrTooManyNodes) {
		t.Fatalf("admitHandshake(unknown peer above trackedNodesMax) = %v, want ErrTooManyNodes", err)
	}

	for _, h := range []*raftv1.Handshake{
		handshakeFrom(testIdentity(100, 2, "c"), nil),
		handshakeFrom(testIdentity(2, 1, "b"), nil),
		handshakeFrom(testIdentity(3, 8, "b"), nil),
	} {
		if err := s.admitHandshake(h); err != nil {
			t.Errorf("admitHandshake(known node %d) at trackedNodesMax = %v, want nil",
				h.GetHeader().GetFromNode(), err)
		}
	}

	for node := uint64(100); node < 110; node++ {
		s.untrackIfUnknownPeer(node)
	}

	s.untrackIfUnknownPeer(2)
	s.untrackIfUnknownPeer(3)
	for h, want := range map[*raftv1.Handshake]error{
		handshakeFrom(testIdentity(99, 1, "b"), nil): nil,
		// Node 100 has reported 2 process starts, so a count of 1 would normally be rejected. It is
		// accepted because untrackIfUnknownPeer has discarded the record of node 100.
		handshakeFrom(testIdentity(100, 1, "b"), nil): nil,
		handshakeFrom(testIdentity(2, 0, "b"), nil):   ErrMalformedPeerMessage,
		handshakeFrom(testIdentity(2, 1, "x"), nil):   ErrCopiedDataDir,
		handshakeFrom(testIdentity(3, 8, "x"), nil):   ErrCopiedDataDir,
	} {
		if err := s.admitHandshake(h); !errors.Is(err, want) {
			t.Errorf("admitHandshake(node %d) after untracking unknown peers = %v, want %v",
				h.GetHeader().GetFromNode(), err, want)
		}
	}
}

func TestHandshakeRejectsMissedDisasterRecovery(t *testing.T) {
	after := testIdentity(1, 1, "a")
	after.DisasterRecoveryCount = 7
	s := newPeerIdentityTracker(after, lookupOnlyNode3, onlyNode2HasAddress)
	for recovery, want := range map[uint64]error{
		0: ErrPeerMissedRecovery,
		6: ErrPeerMissedRecovery,
		7: nil,
		8: ErrLocalNodeMissedRecovery,
	} {
		h := handshakeFrom(testIdentity(2, 5, "b"), func(h *raftv1.Handshake) { h.Header.Recovery = recovery })
		if err := s.admitHandshake(h); !errors.Is(err, want) {
			t.Errorf("admitHandshake(recovery count %d, local 7) = %v, want %v", recovery, err, want)
		}
		if err := s.checkUnaryCallHeader(h.GetHeader()); !errors.Is(err, want) {
			t.Errorf("checkUnaryCallHeader(recovery count %d, local 7) = %v, want %v", recovery, err, want)
		}
	}
}
