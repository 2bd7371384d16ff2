kafka: {enabled: false}
networkPolicy: {enabled: false}
