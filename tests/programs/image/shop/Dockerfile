ARG BASE
FROM $BASE
USER root
ENV PYTHONPATH=/packages
COPY ledger.py topics.py /
HEALTHCHECK NONE
ENTRYPOINT []
CMD ["python3", "/ledger.py"]
