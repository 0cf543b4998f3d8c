apiVersion: v2
name: milena
description: Milena, an event-streaming broker that speaks the Apache Kafka protocol
type: application
version: 0.1.0
appVersion: 0.1.0
keywords: [kafka, streaming]
