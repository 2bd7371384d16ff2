package backup

// dedupeNames returns names without duplicates, in the original order.
func dedupeNames(names []string) (unique []string) {
	seen := map[string]bool{}
	for _, n := range names {
		if !seen[n] {
			seen[n] = true
			unique = append(unique, n)
		}
	}
	return unique
}
