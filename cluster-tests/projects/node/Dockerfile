FROM tools AS modules
RUN useradd -m -u 1000 app
USER app
WORKDIR /app
COPY package*.json ./
RUN --mount=source=vendor,target=/vendor --mount=type=cache,target=/npm,uid=1000 \
    echo dependencies && cp -rf /vendor/. /npm && npm ci --cache /npm --offline --omit=dev --no-audit

FROM runtime
ENV NODE_ENV=production
WORKDIR /app
COPY --exclude=vendor . .
RUN test ! -e node_modules && test ! -e vendor
COPY --from=modules /app/node_modules node_modules
USER 1000:1000
ENTRYPOINT ["node"]
CMD ["src/main.js"]
