# For clients: an Ingress, a load balancer or other pods.
apiVersion: v1
kind: Service
metadata: { name: aries }
spec:
  selector: { app: aries-front }
  ports: [{ name: http, port: 80, targetPort: http }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: aries-front }
spec:
  replicas: 2
  strategy: { rollingUpdate: { maxUnavailable: 0 } }
  selector: { matchLabels: { app: aries-front } }
  template:
    metadata: { labels: { app: aries-front } }
    spec:
      # For the requests that a stopping front finishes (`finishTimeoutMs`, 5 min).
      terminationGracePeriodSeconds: 345
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: aries-front } }
      containers:
        - name: front
          image: aries-project
          args: [front, --id, $(POD_NAME), --supervise, --ports, "7100,7300"]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: ARIES_ADVERTISE, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: ARIES_BIND, value: 0.0.0.0 }
            - { name: ARIES_ADMIN, value: "127.0.0.1:7300" }
            - { name: ARIES_CONFIG, value: /app/kubernetes/aries.yaml }
          envFrom: [{ secretRef: { name: aries } }]
          ports:
            - { name: http, containerPort: 8080 }
            - { name: admin, containerPort: 7300 }
          startupProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            # New connections still arrive until all machines know that the pod stops.
            preStop: { exec: { command: [sleep, "5"] } }
          resources:
            # The request fits a laptop. For production, request the cores that the front really uses.
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /app/kubernetes, readOnly: true }
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: config
          projected:
            sources: [{ configMap: { name: aries-config } }, { configMap: { name: aries-cluster } }]
        - { name: data, emptyDir: {} }
        - { name: tmp, emptyDir: {} }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: aries-front }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: aries-front } }
