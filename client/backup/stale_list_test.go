package backup

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// listOnlyFirstTopics makes the cluster respond like a node that has no metadata leader and knows only n topics.
func (r *fixture) listOnlyFirstTopics(n int) {
	r.openNewClient(grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, resp any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if list, ok := req.(*multiraftv1.ListTopicsRequest); ok && list.GetRequireLeader() {
			return errors.New("no leader")
		}

		err := invoke(ctx, method, req, resp, conn, opts...)
		if list, ok := resp.(*multiraftv1.ListTopicsResponse); ok && err == nil {
			list.Topics = list.Topics[:n]
		}
		return err
	}))
}

func TestStaleTopicListDropsNoTopic(t *testing.T) {
	r, dir := newFixtureWithRecords(t), newBackupDir(t)
	r.mustBackUpIncrementally(Folder(dir), 1)

	r.listOnlyFirstTopics(0)
	_, err := Backup(r.ctx(), r.client, Options{Dir: dir, Keep: 1, NoUsers: true})
	if err == nil || !strings.Contains(err.Error(), "knows no topics") {
		t.Errorf("Backup() from a node without metadata = %v, want it refused", err)
	}

	r.listOnlyFirstTopics(1)
	_, err = Backup(r.ctx(), r.client, Options{Dir: dir, Keep: 1})
	wantError(t, err, ErrRefused, "--stale-metadata", "is unchanged")

	res, err := Backup(r.ctx(), r.client, Options{Dir: dir, Keep: 1, StaleMetadata: true})
	r.must(err)
	notes := strings.Join(res.Notes, "\n")
	if !strings.Contains(notes, "keep the state of the previous backup: b") {
		t.Errorf("notes = %q, want one about topic b", notes)
	}
	if restored := newFixture(t).mustRestore(dir); len(restored) != 2 {
		t.Errorf("restored topics = %+v, want a and b", restored)
	}
}

func TestStaleTopicListConfirmsNoDeletion(t *testing.T) {
	r, dir := newFixtureWithRecords(t), newBackupDir(t)
	r.mustBackUp(dir)

	r.listOnlyFirstTopics(1)
	run := &backupRun{client: r.client, progress: new(Progress)}
	if unlisted := mustVerify(t, dir).Topics[1]; run.isTopicDeleted(r.ctx(), unlisted.ID) {
		t.Errorf("topic %s counts as deleted without the metadata leader's confirmation", unlisted.Name)
	}
}

func TestStaleTopicListReplacesNoTopic(t *testing.T) {
	r, dir := newFixtureWithRecords(t), newBackupDir(t)
	r.mustBackUpIncrementally(Folder(dir), 1)
	r.cluster.DeleteTopic("b")
	r.cluster.CreateTopic("b", 1)

	r.listOnlyFirstTopics(2)
	_, err := Backup(r.ctx(), r.client, Options{Dir: dir, Keep: 1, NoUsers: true, StaleMetadata: true})
	if err == nil || !strings.Contains(err.Error(), "lists another topic with this name") {
		t.Errorf("Backup() with another topic b in a stale list = %v, want it refused", err)
	}
}
