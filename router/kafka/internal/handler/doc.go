// Package handler holds what all handlers of Kafka requests share.
//
//   - [Authorizer] checks ACLs. A handler names the resource, and the required operation comes from the
//     request's row in the API table of package kafka, from which docs/permissions.md is also
//     generated.
//   - [MetadataLookup] translates between the cluster metadata and Kafka's topic IDs, broker addresses
//     and leader epochs. It does not check ACLs.
//   - [CodeOf] and its variants map errors to Kafka's codes. A mapping that only one feature needs
//     is in that feature's package.
//   - Each feature lists its administrative requests in an [AuditTable]. Package kafka starts an
//     [AuditedRequest] for each, and router/broker/audit writes the lines.
//   - [ValidUTF8] and [RepeatCounter] clean up the fields of decoded requests.
package handler
