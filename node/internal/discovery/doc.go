// Package discovery finds nodes whose peer address is out of date in this node's copy of the
// cluster metadata.
//
// That happens when most nodes change their addresses at the same time. They cannot elect a leader
// until they have found each other, and they cannot record their new addresses without a leader.
package discovery
