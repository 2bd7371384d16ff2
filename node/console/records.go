package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

const (
	readersMax     = 4 // requests that read records at once
	turnTimeout    = 2 * time.Second
	recordsMax     = 25              // on a page
	pageBytesMax   = 4 << 20         // of records that are read for a page
	responseBytes  = 256 << 10       // of one answer
	searchTime     = time.Second     // then the page says how far it got
	readTimeout    = 2 * time.Second // for a partition that does not answer
	recordWordsMax = 200             // bytes of what is searched for
)

// finding is what somebody looks for in a topic, and what was found.
type finding struct {
	Query     string
	From      string
	Partition string // empty = all
	Count     int    // partitions
	Records   []record
	What      string // of the topic is shown
	Problems  []string
	Older     int64  // offset at which an earlier page begins; -1 = there is none
	Newer     int64  // the same of a later one
	GoOn      string // where the search goes on; empty = it has seen everything
}

// lives says that newer records take the place of those that are shown.
func (f *finding) lives() bool { return f == nil || f.Query == "" && f.From == "" }

// find reads what is asked for, or says why it does not.
func (c *Console) find(r *http.Request, v *visitor, t *metav1.Topic, split []partition) (*finding, string) {
	if !v.inside {
		return nil, errOutside.Error()
	}
	if err := c.cfg.Gate.May(v.ctx, acl.Read, acl.Resource{Kind: acl.Topic, Name: t.GetName()}); err != nil {
		return nil, reason(err)
	}
	f := &finding{Query: r.FormValue("find"), From: strings.TrimSpace(r.FormValue("from")), Partition: r.FormValue("partition"), Count: len(split), Older: -1, Newer: -1}
	place, err := parsePlace(f.From, time.Now())
	switch {
	case place.kind == atEnd:
		place.kind = atNewest
	case place.kind == atShift:
		err = usageError("relative offsets such as +100 are not supported when browsing records: " + placesSay)
	}
	if err == nil {
		split, err = chosen(split, f.Partition)
	}
	if err == nil && len(f.Query) > recordWordsMax {
		err = usageError(fmt.Sprintf("the search text is longer than the limit of %d bytes", recordWordsMax))
	}
	if err != nil {
		f.Problems = append(f.Problems, err.Error())
		return f, ""
	}
	done, err := c.turn(v.ctx)
	if err != nil {
		f.Problems = append(f.Problems, err.Error())
		return f, ""
	}
	defer done()
	switch {
	case f.Query != "":
		c.search(v, t, split, place, r.FormValue("on"), f)
	case f.Partition != "":
		c.browse(v, t, &split[0], place, f)
	default:
		c.sample(v, t, split, place, f)
	}
	return f, ""
}

func chosen(split []partition, number string) ([]partition, error) {
	if number == "" {
		return split, nil
	}
	n, err := strconv.Atoi(number)
	if err != nil || n < 0 || n >= len(split) {
		return nil, usageError(fmt.Sprintf("partition %.20q does not exist: the topic has partitions 0 to %d", number, len(split)-1))
	}
	return split[n : n+1], nil
}

// fits is how many records of a partition a page has room for, by their usual size.
func (p *partition) fits(most int) int64 {
	each := p.Bytes / max(p.End-p.Start, 1)
	return max(1, min(int64(most), pageBytesMax/max(each, 1)))
}

// request is for the records of a partition from a place on. Without one it is for the last ones.
func (p *partition) request(t *metav1.Topic, at place, most int) *multiraftv1.ReadRequest {
	req := &multiraftv1.ReadRequest{TopicId: t.GetTopicId(), Partition: p.Number, ToOffset: &p.End, MaxBytes: responseBytes}
	switch at.kind {
	case atTime:
		req.From = &multiraftv1.ReadRequest_TimestampMs{TimestampMs: at.n}
	case atOffset:
		req.From = &multiraftv1.ReadRequest_Offset{Offset: min(max(at.n, p.Start), p.End)}
	case atStart:
		req.From = &multiraftv1.ReadRequest_Offset{Offset: p.Start}
	default:
		req.From = &multiraftv1.ReadRequest_Offset{Offset: max(p.Start, p.End-p.fits(most))}
	}
	return req
}

// browse has a page of one partition, with the ones before and after it.
func (c *Console) browse(v *visitor, t *metav1.Topic, p *partition, at place, f *finding) {
	f.Records = c.some(v, t, p, at, recordsMax, f)
	f.What = fmt.Sprintf("Partition %d: start offset %s, end offset %s", p.Number, number(p.Start), number(p.End))
	if p.End == p.Start {
		f.What = fmt.Sprintf("Partition %d has no records", p.Number)
	}
	if len(f.Records) == 0 {
		return
	}
	if first := f.Records[0].Offset; first > p.Start {
		f.Older = max(p.Start, first-recordsMax)
	}
	if last := f.Records[len(f.Records)-1].Offset; last+1 < p.End {
		f.Newer = last + 1
	}
	if at.kind == atNewest {
		slices.Reverse(f.Records)
	}
}

// sample has some records of each partition, in the order of their times.
func (c *Console) sample(v *visitor, t *metav1.Topic, split []partition, at place, f *finding) {
	some := slices.DeleteFunc(slices.Clone(split), func(p partition) bool { return p.End == p.Start })
	each := max(1, recordsMax/max(len(some), 1))
	some = some[:min(len(some), recordsMax)]
	for i := range some {
		f.Records = append(f.Records, c.some(v, t, &some[i], at, each, f)...)
	}
	slices.SortStableFunc(f.Records, func(a, b record) int { return cmp.Compare(a.TimeMs, b.TimeMs) })
	order := "first"
	if at.kind == atNewest {
		order = "last"
		slices.Reverse(f.Records)
	}
	switch {
	case len(some) == 0:
		f.What = "The topic has no records"
	case len(some) == 1:
		f.What = fmt.Sprintf("Showing the %s %s%s", order, count(len(f.Records), "record"), at)
	default:
		f.What = fmt.Sprintf("Showing the %s %s%s in each of %s. Select a partition to page through its records",
			order, count(each, "record"), at, count(len(some), "partition"))
	}
}

// some are up to so many records of a partition, by offset.
func (c *Console) some(v *visitor, t *metav1.Topic, p *partition, at place, most int, f *finding) (all []record) {
	if p.End == p.Start {
		return nil
	}
	ctx, cancel := context.WithTimeout(v.ctx, readTimeout)
	defer cancel()
	bytes := 0
	_, err := c.scan(ctx, p.request(t, at, most), func(r *recordbatch.Record) bool {
		all = append(all, shown(p.Number, r))
		bytes += r.Bytes()
		return len(all) < most && bytes < pageBytesMax
	})
	if err != nil {
		f.Problems = append(f.Problems, fmt.Sprintf("cannot read partition %d: %s", p.Number, reason(err)))
	}
	return all
}

// scan reads records until f returns false, and returns the offset after the last one that f has seen.
func (c *Console) scan(ctx context.Context, req *multiraftv1.ReadRequest, f func(*recordbatch.Record) bool) (next int64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rpc, err := c.log.Read(ctx, req)
	if err != nil {
		return 0, err
	}
	for begun := false; ; begun = true {
		resp, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			return req.GetToOffset(), nil
		}
		if err != nil {
			return next, err
		}
		if !begun {
			next = resp.GetNextOffset()
		}
		for _, b := range resp.GetBatches() {
			records, err := recordbatch.Decode(b)
			if err != nil {
				return next, err
			}
			for i := range records {
				r := &records[i]
				if r.Offset < next || r.Offset >= req.GetToOffset() {
					continue
				}
				if next = r.Offset + 1; !f(r) {
					return next, nil
				}
			}
		}
	}
}

// search looks for a text in one partition after the other, for a moment. on is where it goes on, as GoOn was.
func (c *Console) search(v *visitor, t *metav1.Topic, split []partition, at place, on string, f *finding) {
	if at.kind == atNewest {
		at.kind = atStart
	}
	var from, offset int64 = 0, -1
	if on != "" {
		if _, err := fmt.Sscanf(on, "%d.%d", &from, &offset); err != nil {
			f.Problems = append(f.Problems, "cannot continue the record search: the link is invalid; start a new search")
			return
		}
	}
	s := &searching{c: c, v: v, t: t, f: f, words: []byte(strings.ToLower(f.Query)), until: time.Now().Add(searchTime)}
	for i := range split {
		p := &split[i]
		if int64(p.Number) < from {
			continue
		}
		here := at
		if int64(p.Number) == from && offset >= 0 {
			here = place{atOffset, offset}
		}
		if next, whole := s.partition(p, here); !whole {
			f.GoOn = fmt.Sprintf("%d.%d", p.Number, next)
			f.What = fmt.Sprintf("%s searched, %d found. The search paused at offset %s in partition %d, whose end offset is %s", count(int(s.seen), "record"), len(f.Records), number(max(next, p.Start)), p.Number, number(p.End))
			return
		}
	}
	f.What = fmt.Sprintf("%s searched, %d found. The search is complete", count(int(s.seen), "record"), len(f.Records))
}

// searching is a search under way.
type searching struct {
	c     *Console
	v     *visitor
	t     *metav1.Topic
	f     *finding
	words []byte
	until time.Time
	seen  int64
}

// partition searches one, and says where it stopped, if it has not seen the whole of it; -1 = it has not begun.
func (s *searching) partition(p *partition, at place) (next int64, whole bool) {
	if p.End == p.Start || at.kind == atOffset && at.n >= p.End {
		return p.End, true
	}
	if !time.Now().Before(s.until) {
		return -1, false
	}
	ctx, cancel := context.WithTimeout(s.v.ctx, readTimeout)
	defer cancel()
	next, err := s.c.scan(ctx, p.request(s.t, at, recordsMax), func(r *recordbatch.Record) bool {
		if s.seen++; has(r, s.words) {
			s.f.Records = append(s.f.Records, shown(p.Number, r))
		}
		return len(s.f.Records) < recordsMax && time.Now().Before(s.until)
	})
	if err != nil {
		s.f.Problems = append(s.f.Problems, fmt.Sprintf("cannot finish searching partition %d: %s", p.Number, reason(err)))
		return p.End, true
	}
	return next, next >= p.End
}

// record sends the whole value of one, as a file: nothing that a browser would run.
func (c *Console) record(w http.ResponseWriter, r *http.Request, v *visitor) (*show, error) {
	t, err := c.named(r, v)
	if err != nil {
		return nil, err
	}
	offset, err := whole(r, "offset", 0, 1<<62)
	if err != nil {
		return nil, err
	}
	split, err := chosen(c.partitions(t), cmp.Or(r.FormValue("partition"), "0"))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(v.ctx, readTimeout)
	defer cancel()
	to := offset + 1
	var found *recordbatch.Record
	if _, err := c.scan(ctx, &multiraftv1.ReadRequest{TopicId: t.GetTopicId(), Partition: split[0].Number, From: &multiraftv1.ReadRequest_Offset{Offset: offset}, ToOffset: &to},
		func(r *recordbatch.Record) bool { found = r; return false }); err != nil {
		return nil, err
	}
	if found == nil {
		return nil, usageError(fmt.Sprintf("there is no record at offset %d", offset))
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%s-%d-%d", t.GetName(), split[0].Number, offset))
	_, _ = w.Write(found.Value) // the reader has gone: nobody to tell
	return nil, nil
}
