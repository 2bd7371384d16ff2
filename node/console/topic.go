package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/multiraftd/multiraftd/internal/topicdefaults"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/api"
)

// topicPage is one topic.
type topicPage struct {
	topic
	Replicas   uint32
	Kept       string
	Settings   []*metav1.TopicSetting
	Split      list[partition]
	Nodes      []uint64 // that are heard
	Readers    []lag    // groups that are behind
	Find       *finding // nil = the reader may not see records
	RecordsWhy string   // why not
}

type partition struct {
	api.Standing
	Number uint32
	Nodes  []uint64
	Known  bool
}

// Others are the nodes that could lead the partition instead, of those that are heard.
func (p partition) Others(heard []uint64) (all []uint64) {
	for _, n := range p.Nodes {
		if n != uint64(p.Leader) && slices.Contains(heard, n) {
			all = append(all, n)
		}
	}
	return all
}

// Numbers are those of the partitions, as a form has them.
func (p topicPage) Numbers() []string {
	all := make([]string, p.Partitions)
	for i := range all {
		all[i] = strconv.Itoa(i)
	}
	return all
}

// Last is the number of the last partition.
func (p topicPage) Last() int { return p.Partitions - 1 }

// On is where a search goes on.
func (p topicPage) On(place string) template.URL {
	return query("name", p.Name, "partition", p.Find.Partition, "from", p.Find.From, "find", p.Find.Query, "on", place)
}

// named finds the topic that a request is about. Who may not describe it hears the same as if there were none.
func (c *Console) named(r *http.Request, v *visitor) (*metav1.Topic, error) {
	name := cmp.Or(r.FormValue("name"), r.FormValue("topic"))
	if err := c.cfg.Gate.May(v.ctx, acl.Describe, acl.Resource{Kind: acl.Topic, Name: name}); err != nil {
		return nil, err
	}
	t, ok := c.cfg.Meta().TopicByName(name)
	if !ok {
		return nil, usageError(fmt.Sprintf("topic %.80q does not exist, or this node has not received its metadata yet", name))
	}
	return t, nil
}

func (c *Console) topic(_ http.ResponseWriter, r *http.Request, v *visitor) (*show, error) {
	t, err := c.named(r, v)
	if err != nil {
		return nil, err
	}
	await(r.Context(), c.figures.renew(c), c.groups.renew(c))
	p := topicPage{topic: topic{Name: t.GetName(), Partitions: len(t.GetPartitions()), Rate: -1}, Replicas: t.GetReplicas(), Kept: keeps(t.GetConfig()),
		Settings: t.GetConfig().GetSettings(), Nodes: c.heard()}
	split := c.partitions(t)
	for _, one := range split {
		p.Records += one.End - one.Start
		p.topic.Bytes += one.Bytes
	}
	if f := c.figures.last().Value; f != nil {
		p.Rate = f.rateOf(t.GetName())
	}
	if s := c.groups.last().Value; s != nil {
		for _, l := range s.worst[t.GetName()] {
			if v.seesGroup(l.Group) && len(p.Readers) < furthestMax {
				p.Readers = append(p.Readers, l)
			}
		}
	}
	p.Split = cut(split, r, len(split))
	p.Find, p.RecordsWhy = c.find(r, v, t, split)
	return &show{page: "topic", title: t.GetName(), live: p.Find.lives(), with: p}, nil
}

func (f *figures) rateOf(name string) float64 {
	for i := range f.Topics {
		if f.Topics[i].Name == name {
			return f.Topics[i].Rate
		}
	}
	return -1
}

// partitions says how far each one is, as this node knows it or as the last look at all nodes has found it.
func (c *Console) partitions(t *metav1.Topic) []partition {
	all, looked := make([]partition, len(t.GetPartitions())), c.figures.last().Value
	for i, placed := range t.GetPartitions() {
		id := raftcore.GroupID(placed.GetGroupId())
		st, ok := c.cfg.Services.Standing(id)
		if !ok && looked != nil {
			st, ok = standing(looked.groups, id)
		}
		all[i] = partition{Standing: st, Number: uint32(i), Known: ok}
		for _, m := range metadata.GroupOf(placed).Current {
			all[i].Nodes = append(all[i].Nodes, uint64(m.Node))
		}
	}
	return all
}

// heard are the nodes that can lead something.
func (c *Console) heard() (all []uint64) {
	for _, n := range c.cfg.Meta().Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); id == c.cfg.Node || c.cfg.Alive(id) {
			all = append(all, n.GetNodeId())
		}
	}
	return all
}

// keeps says how long records stay.
func keeps(cfg *metav1.TopicConfig) string {
	age, bytes := lasts(time.Duration(cfg.GetRetentionMs())*time.Millisecond), size(cfg.GetRetentionBytes())
	switch {
	case cfg.GetRetentionMs() == 0 && cfg.GetRetentionBytes() == 0:
		return "unlimited"
	case cfg.GetRetentionBytes() == 0:
		return age
	case cfg.GetRetentionMs() == 0:
		return bytes + " per partition"
	}
	return age + ", up to " + bytes + " per partition"
}

// newTopic is what a form for a new one begins with. After a refusal that is what was typed.
type newTopic struct {
	Request                          string // repeated by who sends the form twice
	Name, Partitions, Replicas, Days string
	Refused                          string // why; empty = it was not
}

func (c *Console) newTopic() newTopic {
	return newTopic{Request: rand.Text(), Partitions: strconv.Itoa(topicdefaults.Partitions), Replicas: strconv.Itoa(min(max(len(c.heard()), 1), topicdefaults.Replicas))}
}

func (c *Console) create(w http.ResponseWriter, r *http.Request, v *visitor) (*show, error) {
	err := c.createAsked(r, v)
	if err == nil {
		http.Redirect(w, r, "/topic?"+url.Values{"name": {r.FormValue("name")}}.Encode(), http.StatusSeeOther)
		return nil, nil
	}
	s, failed := c.home(w, r, v)
	if failed != nil {
		return nil, failed
	}
	again := s.with.(home)
	again.Create = newTopic{rand.Text(), r.FormValue("name"), r.FormValue("partitions"), r.FormValue("replicas"), r.FormValue("days"), reason(err)}
	return &show{page: s.page, title: "Cannot create the topic", with: again, code: codeOf(err)}, nil
}

// createAsked creates the topic that a form asks for.
func (c *Console) createAsked(r *http.Request, v *visitor) error {
	partitions, err := whole(r, "partitions", 1, 1000)
	if err != nil {
		return err
	}
	replicas, err := whole(r, "replicas", 1, 7)
	if err != nil {
		return err
	}
	days, err := whole(r, "days", 0, 36500)
	if err != nil {
		return err
	}
	id := [16]byte([]byte(fmt.Sprintf("%-16.16s", r.FormValue("request"))))
	_, err = c.admin.CreateTopic(v.ctx, &multiraftv1.CreateTopicRequest{Name: r.FormValue("name"), Partitions: uint32(partitions), Replicas: uint32(replicas), RequestId: id[:],
		Retention: &multiraftv1.Retention{RetentionMs: days * (24 * time.Hour).Milliseconds()}})
	if err == nil {
		c.figures.spoil()
	}
	return err
}

// whole reads a number from a form. Empty is 0.
func whole(r *http.Request, field string, least, most int64) (int64, error) {
	n, err := strconv.ParseInt(cmp.Or(r.FormValue(field), "0"), 10, 64)
	if err != nil || n < least || n > most {
		return 0, usageError(fmt.Sprintf("the field %q must be a number from %d to %d, not %.40q", field, least, most, r.FormValue(field)))
	}
	return n, nil
}

func (c *Console) lead(w http.ResponseWriter, r *http.Request, v *visitor) (*show, error) {
	number, err := whole(r, "partition", 0, 1<<31-1)
	if err != nil {
		return nil, err
	}
	to, err := whole(r, "node", 0, 1<<62)
	if err != nil {
		return nil, err
	}
	name := r.FormValue("topic")
	if _, err := c.admin.TransferLeader(v.ctx, &multiraftv1.TransferLeaderRequest{Topic: name, Partition: uint32(number), NodeId: uint64(to)}); err != nil {
		return nil, err
	}
	c.figures.spoil()
	http.Redirect(w, r, "/topic?"+url.Values{"name": {name}}.Encode()+"#partitions", http.StatusSeeOther)
	return nil, nil
}

// append stores one record, with a trace of its way.
func (c *Console) append(w http.ResponseWriter, r *http.Request, v *visitor) (*show, error) {
	t, err := c.named(r, v)
	if err != nil {
		return nil, err
	}
	number, err := whole(r, "partition", 0, int64(len(t.GetPartitions()))-1)
	if err != nil {
		return nil, err
	}
	rec := &multiraftv1.Record{Value: []byte(r.FormValue("value"))}
	if key := r.FormValue("key"); key != "" {
		rec.Key = []byte(key)
	}
	at := newTrace()
	resp, err := c.log.AppendOnce(v.ctx, &multiraftv1.AppendOnceRequest{Item: &multiraftv1.AppendItem{TopicId: t.GetTopicId(), Partition: uint32(number), Traceparent: at.Traceparent(),
		Content: &multiraftv1.AppendItem_Records{Records: &multiraftv1.RecordList{Records: []*multiraftv1.Record{rec}}}}})
	if err != nil {
		return nil, err
	}
	http.Redirect(w, r, "/trace?"+url.Values{"id": {at.ID()}, "topic": {t.GetName()}, "partition": {fmt.Sprint(number)},
		"offset": {fmt.Sprint(resp.GetReceipt().GetFirstOffset())}}.Encode(), http.StatusSeeOther)
	return nil, nil
}

// newTrace is a trace that is sampled from here on.
func newTrace() (at trace.Context) {
	_, _ = rand.Read(at.TraceID[:]) // never fails
	_, _ = rand.Read(at.SpanID[:])
	return at
}

// turn waits for one of the turns in which records are read: they take memory.
func (c *Console) turn(ctx context.Context) (done func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	select {
	case c.readers <- struct{}{}:
		return func() { <-c.readers }, nil
	case <-ctx.Done():
		return nil, usageError("the web console is serving too many record reads; try again")
	}
}
