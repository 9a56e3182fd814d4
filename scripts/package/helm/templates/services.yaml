# For clients. It leads only to servers that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ringcask.name" . }}
  labels: {{ merge (include "ringcask.labels" . | fromYaml) ((.Values.service).labels | default dict) | toJson }}
  annotations: {{ (.Values.service).annotations | default dict | toJson }}
spec:
  type: {{ (.Values.service).type | default "ClusterIP" }}
  selector: {{- include "ringcask.selector" (list . "server") | nindent 4 }}
  ports:
    - {name: data, port: 6379, targetPort: data}
    - {name: sentinel, port: 26379, targetPort: sentinel}
---
# The host names of all pods. They must resolve before the pods are ready, because these wait for each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ringcask.name" . }}-pods
  labels:
    {{- include "ringcask.selector" (list . "pods") | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "ringcask.labels" . | nindent 4 }}
  ports:
    - {name: metrics, port: 9153, targetPort: metrics}
