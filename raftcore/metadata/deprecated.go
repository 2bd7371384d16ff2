package metadata

// Rules returns the lowest version that a node has registered, or 0 if there are no nodes.
//
// Deprecated: Use [State.KnownByAll].
func (s *State) Rules() (lowest uint32) {
	for i, n := range s.nodes {
		if i == 0 || n.GetRules() < lowest {
			lowest = n.GetRules()
		}
	}
	return lowest
}
