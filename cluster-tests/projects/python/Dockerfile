# syntax=docker/dockerfile:1
ARG VENV=/opt/venv

FROM tools AS build
ARG VENV
RUN python3 -m venv $VENV
RUN --mount=source=vendor,target=/wheels --mount=source=requirements.txt,target=/requirements.txt <<EOF
echo dependencies
$VENV/bin/pip install --no-index --find-links /wheels -r /requirements.txt
EOF

FROM runtime
ARG VENV
RUN useradd -m -u 1000 app
COPY --link --from=build $VENV $VENV
ENV PATH=$VENV/bin:$PATH
USER app
WORKDIR /app
COPY --chown=app:app src/*.py ./
RUN python -m compileall .
CMD ["python", "main.py"]
