package console

import (
	"maps"
	"slices"
	"time"
)

const (
	chartSampleInterval = 30 * time.Second
	samplesPerSeriesMax = int32(time.Hour / chartSampleInterval)
	// seriesPerKindMax limits the topics, the consumer groups and the queues that have a chart.
	seriesPerKindMax = 20_000
	// topicsPerSeriesMax limits the topic names that a series keeps for ACL checks. Only a visitor
	// who may see all topics gets the chart of a series with more topics.
	topicsPerSeriesMax = 32

	// unknownSample is the value of a sample that could not be taken. Real samples are never
	// negative.
	unknownSample = -1
)

// series holds the last hour of one measurement. Time is counted in slots of chartSampleInterval. A
// series stores only changes, so that of an idle topic has a single point.
type series struct {
	points   []seriesPoint // oldest first; each value holds until the next point
	lastSlot int32
	// topics lists the topics whose records the samples of a consumer group or a queue include.
	topics []seriesTopic
	// topicsOmittedUntil is the slot in which the last sample with an unlisted topic expires.
	topicsOmittedUntil int32
}

type seriesPoint struct {
	slot  int32
	value float32
}

type seriesTopic struct {
	name     string
	lastSlot int32
}

// add stores a sample. slot must be higher than that of the previous sample.
func (s *series) add(slot int32, value float64, topics []string) {
	oldest := slot - samplesPerSeriesMax + 1
	if len(s.points) > 0 && slot > s.lastSlot+1 {
		s.addPoint(seriesPoint{s.lastSlot + 1, unknownSample})
	}

	s.addPoint(seriesPoint{slot, float32(value)})
	s.lastSlot = slot
	for len(s.points) > 1 && s.points[1].slot <= oldest {
		s.points = slices.Delete(s.points, 0, 1)
	}

	s.topics = slices.DeleteFunc(s.topics, func(t seriesTopic) bool { return t.lastSlot < oldest })
	for _, name := range topics {
		switch i := slices.IndexFunc(s.topics, func(t seriesTopic) bool { return t.name == name }); {
		case i >= 0:
			s.topics[i].lastSlot = slot
		case len(s.topics) < topicsPerSeriesMax:
			s.topics = append(s.topics, seriesTopic{name, slot})
		default:
			s.topicsOmittedUntil = slot + samplesPerSeriesMax
		}
	}
}

func (s *series) addPoint(p seriesPoint) {
	if len(s.points) == 0 || s.points[len(s.points)-1].value != p.value {
		s.points = append(s.points, p)
	}
}

// samplesUntil returns one value for each slot, from the first known sample of the last hour to the
// slot now.
func (s *series) samplesUntil(now int32) (values []float64) {
	for i, p := range s.points {
		end := s.lastSlot + 1
		if i+1 < len(s.points) {
			end = s.points[i+1].slot
		}
		if len(values) == 0 && p.value == unknownSample {
			continue
		}

		for slot := max(p.slot, now-samplesPerSeriesMax+1); slot < end; slot++ {
			values = append(values, float64(p.value))
		}
	}

	for slot := s.lastSlot; slot < now && len(values) > 0; slot++ {
		values = append(values, unknownSample)
	}
	return values
}

// includesOnly reports whether canSee is true for every topic that the last hour's samples include.
func (s *series) includesOnly(canSee func(topic string) bool, now int32) bool {
	return now >= s.topicsOmittedUntil &&
		!slices.ContainsFunc(s.topics, func(t seriesTopic) bool { return !canSee(t.name) })
}

// seriesSet holds up to seriesPerKindMax series. When it is full, it keeps those that it has.
type seriesSet[Key comparable] map[Key]*series

func (set seriesSet[Key]) add(key Key, slot int32, value float64, topics []string) {
	if set[key] == nil {
		if set.isFull() {
			return
		}
		set[key] = &series{}
	}
	set[key].add(slot, value, topics)
}

func (set seriesSet[Key]) isFull() bool { return len(set) >= seriesPerKindMax }

// dropBefore removes the series whose last sample is older than slot.
func (set seriesSet[Key]) dropBefore(slot int32) {
	maps.DeleteFunc(set, func(_ Key, s *series) bool { return s.lastSlot < slot })
}

// dropMissingLongerThanSeen removes the series that have had no sample for longer than their samples
// span, or for an hour.
func (set seriesSet[Key]) dropMissingLongerThanSeen(now int32) {
	maps.DeleteFunc(set, func(_ Key, s *series) bool {
		seen := s.lastSlot - s.points[0].slot + 1
		return now-s.lastSlot > min(seen, samplesPerSeriesMax-1)
	})
}
