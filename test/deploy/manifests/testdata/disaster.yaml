nodes: 5
tls: {certManager: {enabled: true}}
backup: {enabled: true, existingClaim: backups}
restore: {enabled: true, extraArgs: [--topic=orders]}
recovery: {pods: [4, 5], joinPods: [4, 5]}
