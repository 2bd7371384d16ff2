// Package queueadmin creates, changes, describes and deletes queues (share groups), and reports
// their health. The metadata Raft group stores their definitions. Package queues delivers the
// records.
package queueadmin
