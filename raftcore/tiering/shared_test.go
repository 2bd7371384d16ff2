package tiering

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

func (c *testCluster) addNode(id uint64) {
	node := &metav1.Node{NodeId: id, StoreId: fmt.Sprint(id), StartNumber: 1, RemoteStorage: "test"}
	c.apply(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: node}}})
}

func TestVerifyNeedsMajorityOfNodes(t *testing.T) {
	_, c := newClaimedBucket(t, 1)
	for i, peersNeeded := range []int{1, 1, 2, 2} {
		size := uint64(i + 2)
		c.addNode(size)

		for _, sharing := range []int{peersNeeded - 1, peersNeeded} {
			c.FindAtPeers = func(_ string, _ []raftcore.NodeID, needed int) error {
				if sharing < needed {
					return ErrObjectMissing
				}
				return nil
			}

			err := c.Verify(&partition.RemoteObject{Name: recordsName})
			if wantErr := sharing < peersNeeded; (err != nil) != wantErr || c.IsFailing() != wantErr || IsLost(err) {
				t.Errorf("Verify() with %d nodes and %d sharing peers = %v, want a failure: %v",
					size, sharing, err, wantErr)
			}
		}
	}
}

func TestNodeWithCopyKeepsOwnerToken(t *testing.T) {
	b, c := newClaimedBucket(t, 1)
	c.addNode(2)
	c.FindAtPeers = func(string, []raftcore.NodeID, int) error { return ErrObjectMissing }
	before := string(b.objects[ownerObject])

	var err error
	for range 6 {
		b.nowMillis += hourMillis
		var command *metav1.Command
		if command, err = c.Maintain(b.nowMillis); command != nil {
			c.apply(command)
		}
	}

	if got := string(b.objects[ownerObject]); got != before || !errors.Is(err, ErrNotShared) {
		t.Errorf("Maintain() = %v with the token %q, want ErrNotShared and %q", err, got, before)
	}
	if err := c.CheckDelete(); !errors.Is(err, ErrNotShared) {
		t.Errorf("CheckDelete() = %v, want ErrNotShared", err)
	}
}

func TestProbesAreDeleted(t *testing.T) {
	b, c := newClaimedBucket(t, 1)
	c.StartNumber = 2
	b.objects[fmt.Sprintf(probeNameFormat, c.Node, 1, 7)] = []byte("\n")

	err := c.withProbe(func(name string) error { return errors.Join(c.DeleteOldProbes(), c.Find(name)) })
	if err != nil || len(b.objects) != 2 {
		t.Errorf("withProbe() = %v, and the bucket has %q, want only the owner and the records", err, b.objects)
	}
}

type undeletingBucket struct{ Bucket }

func (undeletingBucket) Delete(string) error { return errInjected }

func TestProbesDoNotAccumulate(t *testing.T) {
	b, c := newClaimedBucket(t, 1)
	c.Bucket = undeletingBucket{b}
	for range 3 {
		if err := c.CheckShared(); !errors.Is(err, errInjected) {
			t.Fatalf("CheckShared() = %v, want the error of the deletion", err)
		}
	}

	c.Bucket = b
	if err := c.CheckShared(); err != nil || len(b.objects) != 2 {
		t.Errorf("CheckShared() = %v, and the bucket has %q, want only the owner and the records", err, b.objects)
	}
}

// A name from a request must not lead out of the cluster's directory.
func FuzzIsFindable(f *testing.F) {
	probe := fmt.Sprintf(probeNameFormat, 1, 2, uint64(1<<63))
	for _, name := range []string{probe, recordsName} {
		if !IsFindable(name) {
			f.Errorf("IsFindable(%q) = false, want true", name)
		}
		f.Add(name)
		f.Add(name + "/../../../x")
		f.Add("../" + name)
	}

	f.Fuzz(func(t *testing.T, name string) {
		if IsFindable(name) && !fs.ValidPath(name) {
			t.Errorf("IsFindable(%q) = true, want false", name)
		}
	})
}
