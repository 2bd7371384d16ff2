package remote

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

// A loss marker is an object named lossMarkerPrefix, the lost object's name, a slash and the number of a
// lost section. It lets a node find a loss again after a restart.
const lossMarkerPrefix = "lost/"

// syncLossMarkers checks the losses that have a marker, and writes a marker for the others.
func (m *Monitor) syncLossMarkers() error {
	var marked []string
	if err := m.storage.Bucket.List(lossMarkerPrefix, func(marker string) error {
		marked = append(marked, marker)
		return m.checkLossMarker(marker)
	}); err != nil {
		return fmt.Errorf("check the lost objects: %w", err)
	}

	for _, lost := range m.lostObjects() {
		marker := fmt.Sprint(lossMarkerPrefix, lost.GetName(), "/", lost.section)
		if slices.Contains(marked, marker) {
			continue
		}
		if err := m.storage.Bucket.Put(marker, []byte("\n")); err != nil {
			return fmt.Errorf("record a lost object: %w", err)
		}
	}
	return nil
}

// checkLossMarker reads the marked section. The partition's leader deletes the marker if the section is
// intact or no longer retained.
func (m *Monitor) checkLossMarker(marker string) error {
	name := path.Dir(strings.TrimPrefix(marker, lossMarkerPrefix))
	offsets, isName := tiering.ParseObjectName(path.Base(name))
	section, err := strconv.ParseUint(path.Base(marker), 10, 16)
	_, _, g := m.partitionOf(&partition.RemoteObject{Name: name})
	h, isHosted := m.deps.Backend.Table().Replica(g)
	if !isName || err != nil || g == 0 || !isHosted || m.isLost(name) {
		return nil
	}

	if err := m.probe(h, offsets.From, int(section)); err != nil || m.isLost(name) {
		return err
	}
	if s := h.Status.Load(); s == nil || s.Leader != m.storage.Node || s.Tiering.End < offsets.To {
		return nil
	}
	return m.storage.Bucket.Delete(marker)
}

func (m *Monitor) isLost(name string) bool {
	return slices.ContainsFunc(m.lostObjects(), func(o lostObject) bool { return o.GetName() == name })
}
